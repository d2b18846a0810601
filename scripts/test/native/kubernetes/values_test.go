//go:build ecosystem

package kubernetes

import (
	"os/exec"
	"strings"
	"testing"
)

func render(args ...string) (string, error) {
	text, err := exec.Command("helm", append([]string{"template", "urbd", chart}, args...)...).CombinedOutput()
	return string(text), err
}

func TestChartRefusesWrongValues(t *testing.T) {
	needPrograms(t, "helm")
	for _, set := range []string{
		"csi.storageClass.reclaimpolicy=Retain", "csi.storageclass.reclaimPolicy=Retain", "csi.storageClass.replicas=3", "csi.storageClass.mountOptions={a}",
		"csi.enabled=yes", "scrub.repair=yes", "metrics.enabled=no", "csi.controller.rebuildAfter=1d", "csi.controller.failOverAfter=10",
		"csi.agent.reservePercent=10%", "csi.storageClass.copies=1", "csi.witness.address=far,csi.witness.token=urbdw1abc", "csi.kubeletDir=kubelet",
		"csi.replicationNetwork=10.1.0.0", "csi.tls.agentSecret=a", "csi.agent.resources.request.cpu=1", "requests.mem=1Gi", "loglevel=debug",
		"csi.backup.location=/srv/backup", "csi.backup.location=rest:https://me:secret@far/", "csi.backup.secret=", "csi.storageClass.backupEvery=1h",
		"csi.backup.location=s3:far/b,csi.storageClass.backupEvery=1w", "csi.backup.location=s3:far/b,csi.storageClass.backupKeep=last=3",
	} {
		if _, err := render("--set", set); err == nil {
			t.Errorf("%s is accepted", set)
		}
	}
	good := "csi.witness.address=far:7788,csi.witness.token=urbdw1" + strings.Repeat("a", 45) +
		",csi.replicationNetwork=fd00:1::/64,csi.controller.rebuildAfter=1h30m,csi.tls.agentSecret=a,csi.tls.controllerSecret=b,csi.storageClass.copies=3"
	if text, err := render("--set", good); err != nil {
		t.Errorf("%s is refused: %s", good, text)
	}
}

func TestChartRendersTheSameEachTime(t *testing.T) {
	needPrograms(t, "helm")
	first, err := render()
	if second, _ := render(); err != nil || first != second {
		t.Errorf("two runs differ (%v)", err)
	}
}

func TestChartHasSnapshotsOnlyWhereTheClusterKnowsThem(t *testing.T) {
	needPrograms(t, "helm")
	const set = `--set=csi.backup.location=s3:https://far/bucket,csi.storageClass.backupEvery=1h,csi.storageClass.backupKeep=last=3\,daily=7`
	for api, want := range map[string]bool{"snapshot.storage.k8s.io/v1": true, "other/v1": false} {
		text, err := render(set, "--api-versions", api)
		if err != nil || strings.Contains(text, "kind: VolumeSnapshotClass") != want || strings.Contains(text, "csi-snapshotter") != want ||
			!strings.Contains(text, `backupKeep: "last=3,daily=7"`) {
			t.Errorf("with %s the chart is (%v):\n%s", api, err, text)
		}
	}
}
