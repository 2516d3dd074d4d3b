<?xml version="1.0"?>
<resource-agent name="fence_xen_drbd" shortdesc="Switches a Xen host off by power-tab.txt">
  <longdesc>
Switches a host off with the fence agents that /etc/xen/power-tab.txt names for
it, and reads back that it is off. xen-migrate setup ALL --cluster sets it up.
  </longdesc>
  <parameters>
    <parameter name="plug" unique="0" required="0">
      <content type="string"/>
      <shortdesc lang="en">The host</shortdesc>
    </parameter>
  </parameters>
  <actions>
    <action name="off"/>
    <action name="status"/>
    <action name="list"/>
    <action name="monitor"/>
    <action name="validate-all"/>
    <action name="metadata"/>
  </actions>
</resource-agent>
