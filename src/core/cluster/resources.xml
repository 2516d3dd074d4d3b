<resources>
  <primitive id="xen-drbd-power" class="stonith" type="fence_xen_drbd">
    <instance_attributes id="xen-drbd-power-options">
      <nvpair id="xen-drbd-power-host-check" name="pcmk_host_check" value="dynamic-list"/>
      <nvpair id="xen-drbd-power-action-limit" name="pcmk_action_limit" value="-1"/>
      <nvpair id="xen-drbd-power-reboot-action" name="pcmk_reboot_action" value="off"/>
      <nvpair id="xen-drbd-power-off-timeout" name="pcmk_off_timeout" value="600s"/>
      <nvpair id="xen-drbd-power-off-retries" name="pcmk_off_retries" value="1"/>
    </instance_attributes>
    <meta_attributes id="xen-drbd-power-meta">
      <nvpair id="xen-drbd-power-failure-timeout" name="failure-timeout" value="60s"/>
    </meta_attributes>
  </primitive>
  <clone id="xen-drbd-hosts-clone">
    <meta_attributes id="xen-drbd-hosts-meta">
      <nvpair id="xen-drbd-hosts-notify" name="notify" value="true"/>
      <nvpair id="xen-drbd-hosts-failure-timeout" name="failure-timeout" value="60s"/>
    </meta_attributes>
    <primitive id="xen-drbd-hosts" class="ocf" provider="xen-drbd" type="hosts">
      <operations>
        <op id="xen-drbd-hosts-start" name="start" interval="0" timeout="180s"/>
        <op id="xen-drbd-hosts-stop" name="stop" interval="0" timeout="60s" on-fail="ignore"/>
        <op id="xen-drbd-hosts-on-notify" name="notify" interval="0" timeout="60s"/>
        <op id="xen-drbd-hosts-monitor" name="monitor" interval="30s" timeout="180s"/>
      </operations>
    </primitive>
  </clone>
</resources>
