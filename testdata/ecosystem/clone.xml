<clone id="data">
<meta_attributes id="meta">
<nvpair id="promotable" name="promotable" value="true"/>
<nvpair id="notify" name="notify" value="true"/>
</meta_attributes>
<primitive id="drbd" class="ocf" provider="linbit" type="drbd">
<instance_attributes id="parameters">
<nvpair id="resource" name="drbd_resource" value="r0"/>
<nvpair id="conf" name="drbdconf" value="/etc/urbd.conf"/>
</instance_attributes>
<operations>
<op id="start" name="start" interval="0" timeout="120"/>
<op id="primary" name="monitor" role="Promoted" interval="2" timeout="120"/>
<op id="secondary" name="monitor" role="Unpromoted" interval="3" timeout="120"/>
</operations>
</primitive>
</clone>
