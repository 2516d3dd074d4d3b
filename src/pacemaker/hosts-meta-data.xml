<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="hosts" version="1">
  <version>1.1</version>
  <longdesc lang="en">
Starts the Xen domUs of a host that the cluster has fenced, on the other hosts.
It runs as a clone on all hosts, and neither starts nor stops a domU when it is
started or stopped itself. xen-migrate setup ALL --cluster creates it.
  </longdesc>
  <shortdesc lang="en">Failover of the domUs of fenced hosts</shortdesc>
  <parameters/>
  <actions>
    <action name="start" timeout="180s"/>
    <action name="stop" timeout="60s"/>
    <action name="monitor" timeout="180s" interval="30s" depth="0"/>
    <action name="notify" timeout="60s"/>
    <action name="validate-all" timeout="20s"/>
    <action name="meta-data" timeout="5s"/>
  </actions>
</resource-agent>
