//go:build ecosystem

package ecosystem

import (
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/scripts/native"
)

func TestMain(m *testing.M) { native.Main(m) }

// inPlace does on a node what the package urbd-drbd does, by the script of its rpm.
const inPlace = `
for dir in /usr/sbin /usr/lib/ocf /usr/share; do
	mkdir -p /run/over$dir/{upper,work}
	mount -t overlay -o lowerdir=$dir,upperdir=/run/over$dir/upper,workdir=/run/over$dir/work own $dir
done
ln -sft /usr/sbin $(which urbdadm urbdsetup urbdmeta)
install -D -m 644 -t /usr/share/urbd-drbd "$1/drbd.shellfuncs.sh"
install -D -m 644 -t /run/modprobe.d "$1/modprobe.conf"
"$1/replace"
for dir in /dev/shm /var/log /var/lib/pacemaker /var/lib/corosync; do mount -t tmpfs own $dir; done
install -d -o hacluster -g haclient /var/lib/pacemaker/{cib,pengine,cores} /var/log/pacemaker
`

// pair is two nodes with equal disks, whose resource is down.
func pair(t *testing.T, o native.Options) *native.Cluster {
	t.Helper()
	packages, err := filepath.Abs("../../packages")
	if err != nil {
		t.Fatal(err)
	}
	o.More += "options { auto-promote no; }"
	c := native.New(t, o)
	for _, n := range c.Nodes {
		n.Run("bash", "-euc", inPlace, "bash", packages)
	}
	for _, n := range c.Nodes {
		n.Run("urbdadm", "down", native.Resource)
	}
	return c
}
