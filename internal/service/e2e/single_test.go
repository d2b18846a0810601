package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// mapperStandIn is cryptsetup for a machine without a device mapper. The real program checks the header and the key.
// The mapping is only a link to the volume, so the file system lies in clear text behind the header.
const mapperStandIn = `#!/bin/sh -e
case "$*" in
"open --type luks --key-file "*)
	test "$(urbdadm role db)" = Primary
	systemctl start volume
	/usr/sbin/cryptsetup open --test-passphrase --type luks --key-file "$5" "$6" || { systemctl stop volume; exit 2; }
	mkdir -p /dev/mapper; ln -s "$6" "/dev/mapper/$7"; echo open >>/run/mapper.log ;;
"close "*)
	if mountpoint -q /srv/db || [ -e /run/busy ]; then echo "Device $2 is still in use."; exit 5; fi
	systemctl stop volume; rm "/dev/mapper/$2"; echo "close as $(urbdadm role db)" >>/run/mapper.log ;;
*) exec /usr/sbin/cryptsetup "$@" ;;
esac
`

const (
	encrypted = "urbdadm service db --mount /srv/db:offset=2097152 --unit app --address " + servicelab.Address + "/24"
	withKey   = encrypted + " --key-file /etc/db.key"
)

// singleNode returns machines of which the first has the resource db alone, with LUKS on it. The others are not booted.
func singleNode(t *testing.T, names ...string) servicelab.Machines {
	native.NeedCell(t)
	all := servicelab.Install(t, lab.New(t, lab.Options{Nodes: names, DiskMB: 16}), "../../..")
	all.Each(func(m *servicelab.Machine) {
		m.StandInForUblk("/unused")
		m.PutUnit("app.service", appUnit)
		m.InstallPrograms("")
		m.Put("/etc/bin/cryptsetup", mapperStandIn)
		m.Put("/etc/db.key", "the right key")
		m.PutUnit("urbd-promoter@.service.d/path.conf", "[Service]\nEnvironment=PATH=/etc/bin:/usr/sbin:/usr/bin:/sbin:/bin\n")
		for path, mode := range map[string]os.FileMode{"/etc/bin/cryptsetup": 0o755, "/etc/db.key": 0o600} {
			if err := os.Chmod(m.Root(path), mode); err != nil {
				t.Error(err)
			}
		}
	})
	all[0].Put("/etc/urbd.conf", "resource db { on alpha { node-id 0; device minor 1; disk /dev/sdb; meta-disk internal; } }\n")
	all[0].Boot()
	all[0].Sh(`urbdadm create-md --force db; systemctl enable --now urbd@db; urbdadm primary --force db; systemctl start volume
		cryptsetup luksFormat -q --type luks1 --pbkdf-force-iterations 1000 /dev/drbd1 /etc/db.key
		mkfs.ext4 -q -E lazy_itable_init=0,offset=2097152 /dev/drbd1 8M; systemctl stop volume`)
	return all
}

func TestSingleNodeWithLUKSAndAPassword(t *testing.T) {
	alpha := singleNode(t, "alpha")[0]
	alpha.Sh("echo wrong >/etc/wrong.key; cp /etc/db.key /etc/open.key; chmod 600 /etc/wrong.key; chmod 644 /etc/open.key")
	for options, reason := range map[string]string{
		"":                            "volume 0 is encrypted with LUKS",
		"--key-file /etc/none.key":    "is missing",
		"--key-file /etc/wrong.key":   "does not open LUKS",
		"--key-file /etc/open.key":    "chmod 600",
		"--key-file db.key":           "no full path",
		"--key-file /srv/db/key":      "lies on a volume",
		"--key-file 3:/etc/db.key":    "no --mount",
		"--check 'pg_isready SECRET'": "in the place of SECRET",
	} {
		refused(t, alpha, encrypted+" "+options, reason)
	}
	said := alpha.Sh(withKey + " --check 'PASSWORD=hunter2 cp /proc/$$/cmdline /run/cmdline; true'")
	expect(t, said, "opens LUKS on volume 0 with /etc/db.key", "checks the service with: PASSWORD=(not shown) cp (not shown)", "No other node takes it over", "runs on alpha")

	t.Log("Other users learn how the service is, and not its password.")
	const asUser = "setpriv --reuid postgres --regid postgres --clear-groups "
	said += alpha.Sh("urbdadm service db; journalctl; cat /run/cmdline; " + asUser + "grep -rs hunter2 /etc /run/urbd || true")
	if strings.Contains(said, "hunter2") {
		t.Errorf("the password is in:\n%s", said)
	}
	awaitMatch(t, alpha, "cp $(command -v urbdadm) /run; "+asUser+"/run/urbdadm health db", "The service runs on this node")

	t.Log("The mapping is closed between the unmount and the demotion.")
	alpha.Sh("echo hello >/srv/db/hello; urbdadm service db stop")
	expect(t, alpha.Sh("cat /run/mapper.log; urbdadm role db"), "open\nclose as Primary\nSecondary\n")
}

// A service starts anew on a single node, outlasts a reboot, and runs on while the node grows into a cluster.
func TestSingleNodeGrows(t *testing.T) {
	needWayBack(t)
	all := singleNode(t, "alpha", "beta", "gamma")
	alpha, beta := all[0], all[1]
	all.WatchAddress(servicelab.Address)
	alpha.Sh(withKey + " --check 'PGPASSWORD=hunter2 true'; echo hello >/srv/db/hello; sync /srv/db/hello; urbdadm backup db /srv/backup")
	alpha.Sh("urbdadm service db remove --yes; systemctl disable --now urbd@db; rm /etc/urbd.conf /dev/drbd1; dd if=/dev/zero of=/dev/sdb bs=1M count=16 conv=fsync")
	expect(t, alpha.Sh("urbdadm init db alpha:/dev/sdb --from /srv/backup"), "CHECK IS LEFT OUT", "--key-file 0:/etc/db.key", "--check 'PGPASSWORD=SECRET true'")
	expect(t, alpha.Sh("urbdadm service db resume"), "runs on alpha")
	alpha.CutPower()
	alpha.Shell("rm -r /dev/mapper; chmod 644 " + servicefile.Path(db)) // A real /dev does not last, and 0.5 has left such a file.
	all.Each((*servicelab.Machine).Boot)
	alpha.AwaitPhase(db, servicefile.Running)
	expect(t, alpha.Sh("stat -c %a "+servicefile.Path(db)), "600")

	before := invocation(alpha)
	expect(t, alpha.Sh("urbdadm apply db alpha:/dev/sdb beta:/dev/sdb"), "beta has got the service")
	expect(t, alpha.Sh("urbdadm apply db alpha:/dev/sdb beta:/dev/sdb gamma:none"), "gamma has got the service")
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes")
	if now := invocation(alpha); now != before {
		t.Errorf("the unit was %q, and is %q", before, now)
	}

	t.Log("A node with a wrong key is not counted on.")
	beta.Sh("printf wrong >/etc/db.key")
	awaitMatch(t, alpha, "urbdadm may-stop", "^No.*does not open LUKS")
	beta.Sh("printf 'the right key' >/etc/db.key")
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes")

	t.Log("A mapping that stays busy holds up only its own node, which closes it after the forced demotion.")
	alpha.Sh("touch /run/busy; systemctl kill -s KILL app")
	beta.AwaitPhase(db, servicefile.Running)
	expect(t, beta.Sh("cat /srv/db/hello"), "hello")
	alpha.Sh("rm /run/busy")
	alpha.AwaitPhase(db, servicefile.Standby)
	expect(t, alpha.Sh("cat /run/mapper.log"), "open\nclose as Secondary\n")
}
