package knowndisks

import (
	"os"
	"path/filepath"
	"testing"
)

func writeFiles(t *testing.T, root string, namesAndTexts ...string) {
	t.Helper()
	for i := 0; i < len(namesAndTexts); i += 2 {
		file := filepath.Join(root, namesAndTexts[i])
		must(t, os.MkdirAll(filepath.Dir(file), 0o755))
		must(t, os.WriteFile(file, []byte(namesAndTexts[i+1]+"\n"), 0o644))
	}
}

func TestBlockIdentity(t *testing.T) {
	const luks = "CRYPT-LUKS2-0123456789abcdef0123456789abcdef-"
	sys := t.TempDir()
	writeFiles(t, sys,
		"sda/device/wwid", "naa.1", "sdb/device/wwid", "naa.1", "sdc/device/wwid", "naa.2",
		"sda/sda1/partition", "1", "sda/sda1/start", "2048", "sda/sda2/partition", "2", "sda/sda2/start", "4096",
		"sdb/sdb1/partition", "1", "sdb/sdb1/start", "2048",
		"nvme0n1/wwid", "eui.1", "nvme0n1/device/serial", "S", "nvme0n2/wwid", "eui.2", "nvme0n2/device/serial", "S",
		"vda/serial", "", "vdb/serial", "", "vdc/serial", "C",
		"vda/vda1/partition", "1", "vda/vda1/start", "2048", "vda/vda1/uevent", "MAJOR=254\nPARTUUID=ab-01",
		"vdb/vdb1/partition", "1", "vdb/vdb1/start", "2048",
		"dm-0/dm/uuid", luks+"old", "dm-1/dm/uuid", luks+"new", "dm-2/dm/uuid", "LVM-a", "dm-3/dm/uuid", "CRYPT-PLAIN-x",
		"md0/md/uuid", "a", "md1/md/uuid", "b", "links/other", "")
	must(t, os.Symlink("../../vdb1", filepath.Join(sys, "links/ab-01")))
	of := func(name string) Identity {
		return blockIdentity(filepath.Join(sys, name), filepath.Join(sys, "links"))
	}
	for pair, want := range map[[2]string]relation{
		{"sda", "sdb"}: same, {"sda", "sdc"}: different, {"sda/sda1", "sdb/sdb1"}: same, {"sda/sda1", "sda/sda2"}: different,
		{"sda", "sda/sda1"}: different, {"nvme0n1", "nvme0n2"}: different, {"vda", "vdb"}: unknown, {"vda", "vdc"}: unknown,
		{"vda/vda1", "vdb/vdb1"}: same, {"dm-0", "dm-1"}: same, {"dm-0", "dm-2"}: different, {"dm-3", "dm-3"}: unknown,
		{"md0", "md1"}: different, {"sda", "md0"}: unknown,
	} {
		if got := of(pair[0]).compare(of(pair[1])); got != want {
			t.Errorf("%v: relation %d, want %d", pair, got, want)
		}
	}
}
