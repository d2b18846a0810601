# shellcheck shell=bash
# Gives the cluster of rig.sh Kubernetes' snapshot controller, and MinIO as its store. Source it before rig.sh, because its
# first run compiles the controller into $SNAPSHOTTER, and the rig has no network.

export SNAPSHOTTER=${SNAPSHOTTER:-$PWD/out/snapshot-controller}
[ -e "$SNAPSHOTTER/snapshot-controller" ] || (
	module=github.com/kubernetes-csi/external-snapshotter
	# With the image's sidecars beside it, the controller gets the same libraries, and those are compiled already.
	mapfile -t sidecars < <(grep -o 'github.com/kubernetes-csi/.*@.*' "$(dirname "${BASH_SOURCE[0]}")/../../dist/image/build")
	mkdir -p "$SNAPSHOTTER" && cd "$SNAPSHOTTER" && echo 'module snapshotter' >go.mod &&
		go get -tool "${sidecars[@]}" && go get -tool $module/v8/cmd/snapshot-controller@"$(go list -m -f '{{.Version}}' $module/v8)" &&
		install -m 644 "$(go list -m -f '{{.Dir}}' $module/client/v8)"/config/crd/snapshot.*.yaml . &&
		CGO_ENABLED=0 go build -trimpath -o . $module/v8/cmd/snapshot-controller
) || exit 2

# snapshot_controller: it runs beside the control plane.
snapshot_controller() {
	quiet kubectl apply -f "$SNAPSHOTTER" && await quiet kubectl wait --for=condition=Established crd --all || fail "the snapshot controller's CRDs"
	"$SNAPSHOTTER/snapshot-controller" --kubeconfig="$KUBECONFIG" >"$RIG/snapshots.log" 2>&1 &
	disown
}

# store: starts the S3 server, with the keys of the manual. It keeps its data in $STORE, or else with the rig.
store() {
	MINIO_ROOT_USER=KEY_ID MINIO_ROOT_PASSWORD=SECRET_KEY MINIO_UPDATE=off MINIO_BROWSER=off \
		minio server --quiet --address 10.9.0.254:9000 "${STORE:-$RIG}/store" >>"$RIG/minio.log" 2>&1 &
	echo $! >"$RIG/minio.pid"
	disown
	await quiet curl -fs http://10.9.0.254:9000/minio/health/cluster || fail "no store: $(tail -1 "$RIG/minio.log")"
}

name_the_store() {
	manual "Snapshots and backups" -e 's|https://s3.example.org|http://10.9.0.254:9000|'
	rolled_out
}

backups() { kubectl -n urbd exec deployment/urbd-csi-controller -- urbd-csi backups; }

snapshot_field() { kubectl get volumesnapshot "$1" -o "jsonpath={.status.$2}" 2>/dev/null; }
is_cut() { [ -n "$(snapshot_field "$1" creationTime)" ]; }
is_ready() { [ "$(snapshot_field "$1" readyToUse)" = true ]; }
has_error() { snapshot_field "$1" error.message | grep -q "$2"; } # NAME PATTERN

# snapshot NAME CLAIM: asks for one.
snapshot() {
	quiet kubectl create -f - <<<"{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: $1},
		spec: {source: {persistentVolumeClaimName: $2}}}" || fail "the snapshot $1"
}

# copy NAME SOURCE: makes a claim with that dataSource, which is larger than those of "writers".
copy() {
	quiet kubectl create -f - <<<"{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $1},
		spec: {storageClassName: urbd, accessModes: [ReadWriteOnce], resources: {requests: {storage: 400Mi}}, dataSource: {$2}}}" || fail "the claim $1"
}

# fetch CLAIM FILE: a pod copies a file of the claim to $RIG/fetched/CLAIM. Then both are deleted.
fetch() {
	mkdir -p "$RIG/fetched"
	quiet kubectl create -f - <<-END || fail "the pod of $1"
		{apiVersion: v1, kind: Pod, metadata: {name: $1}, spec: {restartPolicy: OnFailure, terminationGracePeriodSeconds: 1,
		  volumes: [{name: data, persistentVolumeClaim: {claimName: $1}}, {name: out, hostPath: {path: $RIG/fetched}}],
		  containers: [{name: c, image: "localhost/busybox:rig", command: [sh, -c, 'cp /data/$2 /out/new && mv /out/new /out/$1'],
		    volumeMounts: [{name: data, mountPath: /data}, {name: out, mountPath: /out}]}]}}
	END
	TIMEOUT=400 await test -e "$RIG/fetched/$1" || fail "the claim $1 is not read: $(story)"
	quiet kubectl delete --wait=false "pod/$1" "pvc/$1"
}
