# shellcheck shell=bash
# Puts urbd on the cluster of rig.sh, as the manual says, and has the load and its checks.
#
# The nodes have no ublk. So the daemons serve NBD sockets, of which nbdfuse and a loop device make block
# devices. Such a device waits for the next daemon as ublk's does, but shows a growth only when it is made again.

top=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../..")

# cluster NODE...: starts Kubernetes with the image of "make image", and with a copy of the chart that does without ublk.
cluster() {
	cluster_without_nodes
	boot "$@"
	ready "$@"
}
cluster_without_nodes() {
	control_plane
	tar -C "$top/out/image" -cf "$RIG/images/urbd.tar" . || fail "there is no image: run 'make image'"
	mkdir -p "$RIG"/{scripts/dist,tools} && cp -r "$top/scripts/dist/chart" "$RIG/scripts/dist/"
	cp "$(command -v busybox)" "$RIG/tools/"
	# The helper leaves the agent's container, so that the devices outlast an agent as ublk's do.
	cat >"$RIG/tools/nbd" <<-END
		#!/tools/busybox sh
		NBD_RECONNECT=1 PATH=/usr/sbin:/usr/bin:/sbin:/bin exec /tools/busybox nsenter -t 1 -m -- /bin/sh -c 'echo 0 >/sys/fs/cgroup/system/cgroup.procs && exec "\$0" "\$@"' '$top/cmd/urbd-csi/testdata/nbd-helper' "\$@"
	END
	chmod +x "$RIG/tools/nbd"
	local chart=$RIG/scripts/dist/chart
	sed -i /URBD_BLOCK_DEVICES_ONLY/d "$chart/templates/daemonset.yaml"
	sed -i -e 's|^\( *\)- agent$|&\n\1- --nbd-helper=/tools/nbd|' -e 's|^\( *\)- {name: tls, mountPath.*|&\n\1- {name: tools, mountPath: /tools}|' \
		-e "s|^\( *\)- name: tls\$|\1- {name: tools, hostPath: {path: $RIG/tools}}\n&|" "$chart/templates/csi-agent.yaml"
	sed -i 's/^\( *reservePercent:\).*/\1 0/' "$chart/values.yaml" # The nodes share this machine's disk.
}

# manual HEADING [ARGUMENT OF SED]...: runs the commands below a heading of the manual's page.
manual() {
	awk -v heading="$1" '/^#/ && !code { wanted = substr($0, index($0, " ") + 1) == heading } /^```/ { code = $0 == "```sh"; next } code && wanted' \
		"$top/docs/kubernetes.md" | sed -e 's|REGISTRY/|localhost/|' -e 's|image: busybox|image: localhost/busybox:rig|' "${@:2}" >"$RIG/manual.sh"
	[ -s "$RIG/manual.sh" ] && (cd "$RIG" && bash -e manual.sh) || fail "the manual's '$1'"
}

rolled_out() {
	local part
	for part in daemonset/urbd daemonset/urbd-csi-agent deployment/urbd-csi-controller; do
		quiet kubectl -n urbd rollout status --timeout=600s "$part" || fail "$part: $(story)"
	done
}

health() { kubectl -n urbd exec deployment/urbd-csi-controller -- urbd-csi health --now 2>&1; }
healthy() { TIMEOUT=300 PAUSE=2 await quiet health || fail "the volumes stay unwell: $(story)"; }

# story: prints what is needed to explain a failure.
story() {
	echo
	kubectl get pods,pvc -A -o wide
	kubectl get events --sort-by=.lastTimestamp | tail -15
	kubectl -n urbd logs --prefix --tail 15 -l app.kubernetes.io/name=urbd-csi-controller
	health
} 2>&1

end_pods() { quiet kubectl -n urbd delete pods --wait=false --grace-period=1 -l "app.kubernetes.io/name=urbd-csi-$1"; }

has_event() { kubectl get events --field-selector "involvedObject.name=$1" 2>/dev/null | grep -q "$2"; }
is_clean() { [ -z "$(find "$RIG"/?/lib/urbd -name '*pvc-*'; kubectl get -A -o name pv; kubectl -n urbd get -o name secrets -l urbd.github.io/volume)" ]; }

# next_image NODE...: gives the image a second name there.
next_image() {
	local node tag
	tag=$(sed -n 's/^  tag: "\(.*\)"$/\1/p' "$top/scripts/dist/chart/values.yaml")
	for node; do quiet on "$node" ctr -n k8s.io images tag "localhost/urbd:$tag" localhost/urbd:next || fail "the next image on $node"; done
}

# upgrade: gives all parts that image, and fails if that has ended a pod of the default namespace.
upgrade() {
	local before
	lives() { kubectl get pods -o 'jsonpath={.items[*].metadata.uid} {..restartCount}'; }
	before=$(lives)
	helm upgrade urbd "$RIG/scripts/dist/chart" -n urbd --reuse-values --set image.tag=next >/dev/null || fail "the upgrade: $(story)"
	rolled_out
	healthy
	[ "$(lives)" = "$before" ] || fail "the upgrade has ended a pod: $(story)"
}

since() { echo "$(($(date +%s%3N) - $1)) ms"; }

# claim NAME SPEC, class NAME PARAMETERS: make these objects.
claim() { claim_text "$@" | quiet kubectl create -f - || fail "the claim $1"; }
claim_text() { printf -- '---\n%s\n' "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $1}, spec: {resources: {requests: {storage: 64Mi}}, $2}}"; }
class() {
	quiet kubectl create -f - <<<"{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: $1}, provisioner: csi.urbd.github.io,
		allowVolumeExpansion: true, parameters: {$2}}" || fail "the class $1"
}

# writers NAME COUNT [CLASS]: a StatefulSet whose pods append a numbered record to a file each $PACE seconds. A record is
# noted in $RIG/answered/POD, with its node, only after its flush has been answered. Two seconds after SIGTERM a pod writes
# the file "last", and does not flush it. Each claim has $CLAIM_SIZE.
writers() {
	mkdir -p "$RIG/answered"
	kubectl apply -f - >/dev/null <<-END || fail "the StatefulSet $1"
		{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: $1}, spec: {
		  replicas: $2, podManagementPolicy: Parallel, selector: {matchLabels: {app: $1}},
		  volumeClaimTemplates: [{metadata: {name: data}, spec: {storageClassName: ${3:-urbd}, accessModes: [ReadWriteOnce], resources: {requests: {storage: ${CLAIM_SIZE:-320Mi}}}}}],
		  template: {metadata: {labels: {app: $1}}, spec: {
		    terminationGracePeriodSeconds: 1, tolerations: [{key: guest, operator: Exists}],
		    containers: [{name: writer, image: "localhost/busybox:rig",
		      env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}],
		      command: [sh, -c, 'touch /data/log && i=\$(wc -l </data/log) || exit; trap "sleep 2; echo \$NODE >/data/last; exit" TERM;
		        while i=\$((i + 1)); echo \$i \$NODE >>/data/log && sync /data/log /data; do echo \$i \$NODE >>/answered/\$HOSTNAME; sleep ${PACE:-0.2}; done'],
		      volumeMounts: [{name: data, mountPath: /data}, {name: answered, mountPath: /answered}]}],
		    volumes: [{name: answered, hostPath: {path: $RIG/answered}}]}}}}
	END
}

# database [CLASS]: the StatefulSet pg. Its client commits numbered rows, and notes them as "writers" does. The programs are the machine's.
database() {
	local programs user mounts='{name: usr, mountPath: /usr}, {name: usr, mountPath: /lib, subPath: lib}, {name: usr, mountPath: /lib64, subPath: lib64}, {name: users, mountPath: /etc/passwd}'
	programs=$(dirname "$(find /usr/lib/postgresql -name initdb | sort -V | tail -1)") user=$(id -u postgres) || fail "there is no PostgreSQL"
	psql=("$programs/psql" -h 127.0.0.1 -qAt -v ON_ERROR_STOP=1)
	install -d -m 777 "$RIG/answered"
	kubectl apply -f - >/dev/null <<-END || fail "the database"
		{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: pg}, spec: {
		  selector: {matchLabels: {app: pg}},
		  volumeClaimTemplates: [{metadata: {name: data}, spec: {storageClassName: ${1:-urbd}, accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}}],
		  template: {metadata: {labels: {app: pg}}, spec: {
		    terminationGracePeriodSeconds: 2, securityContext: {runAsUser: $user, fsGroup: $user},
		    containers: [
		      {name: server, image: "localhost/busybox:rig", volumeMounts: [$mounts, {name: data, mountPath: /data}],
		       command: [sh, -c, '[ -e /data/pg ] || { rm -rf /data/new; $programs/initdb -k -A trust /data/new && mv /data/new /data/pg && sync /data; } &&
		         chmod 700 /data/pg && exec $programs/postgres -D /data/pg -k "" -c jit=off -c max_wal_size=64MB -c min_wal_size=32MB']},
		      {name: client, image: "localhost/busybox:rig", volumeMounts: [$mounts, {name: answered, mountPath: /answered}],
		       env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}],
		       command: [sh, -c, 'while sleep 0.2; do { echo "create table if not exists log (n int primary key, node text);";
		         while echo "insert into log select coalesce(max(n), 0) + 1, ''\$NODE'' from log returning n || '' '' || node;"; do sleep 0.2; done; } |
		         ${psql[*]} >>/answered/\$HOSTNAME; done']}],
		    volumes: [{name: answered, hostPath: {path: $RIG/answered}}, {name: usr, hostPath: {path: /usr}}, {name: users, hostPath: {path: /etc/passwd}}]}}}}
	END
}
has_all_rows() { judge pg-0 "${psql[@]}" -c "select n || ' ' || node from log"; }

# newest POD: the number and the node of the last record that was answered.
newest() { tail -1 "$RIG/answered/$1" 2>/dev/null || echo 0 none; }
number_of() { newest "$1" | cut -d' ' -f1; }
node_of() { newest "$1" | cut -d' ' -f2; }
has_written() { # POD AFTER NOT_ON
	local number node
	read -r number node < <(newest "$1")
	[ "${number:-0}" -gt "$2" ] && [ "$node" != "$3" ]
}

# writes POD [NOT_ON]: waits for a further record, from another node than NOT_ON.
writes() {
	TIMEOUT=300 PAUSE=0.1 await has_written "$1" "$(number_of "$1")" "${2:-none}" || fail "$1 does not write: $(story)"
}

# judge POD [COMMAND...]: the volume has each answered record. Two writers would have given one number twice, each with its own node.
# The command prints the stored records in the pod.
judge() {
	local answered=$RIG/$1.answered stored=$RIG/$1.stored
	[ $# -gt 1 ] || set -- "$1" cat /data/log
	cp "$RIG/answered/$1" "$answered"
	await kubectl exec "$1" -- "${@:2}" >"$stored" 2>/dev/null || fail "the records of $1 cannot be read: $(story)"
	! cut -d' ' -f1 "$answered" | sort | uniq -d | grep . || fail "$1 had these numbers answered twice"
	! grep -avxFf "$stored" "$answered" || fail "$1 has lost these records"
}
