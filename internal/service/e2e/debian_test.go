package e2e

import (
	"flag"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

var debian = flag.String("debian", "", "the folder into which scripts/test/debian-units has unpacked packages")

// installDebian lays the packages over a machine's /usr. nginx and Samba are real. The NFS server would be the one of the
// kernel, which all machines share, so its units get programs that do nothing.
func installDebian(m *servicelab.Machine) {
	m.Shell("mount -t overlay -o lowerdir=" + *debian + "/usr:/usr own /usr; cd " + *debian + `/usr/lib/systemd/system; cp -a * /etc/units
		ln -st /etc/units /lib/systemd/system/{network,nss-lookup,sockets,remote-fs,rpcbind}.target; ln -s ../sockets.target /etc/units/multi-user.target.wants
		mkdir /var/log/nginx; echo nobody:*:65534:65534::/:/bin/false >>/etc/passwd; echo nogroup:x:65534: >>/etc/group`)
	temporary := "client_body_temp_path /run/a; proxy_temp_path /run/b; fastcgi_temp_path /run/c; uwsgi_temp_path /run/d; scgi_temp_path /run/e;"
	m.Put("/etc/nginx/nginx.conf", "pid /run/nginx.pid; events {} http { "+temporary+" access_log /srv/db/access.log; server { listen 80; root /srv/db; } }\n")
	m.Put("/etc/samba/smb.conf", "[global]\nlock directory=/run/samba\nstate directory=/srv/db\nprivate dir=/srv/db\ncache directory=/run/samba\n[db]\npath=/srv/db\n")
	const stays, ends = "Type=simple\nPIDFile=\nExecStart=/bin/sleep infinity\n", "Type=oneshot\nExecStartPre=\nExecStop=\nExecStopPost=\nExecStart=/bin/true\n"
	for unit, text := range map[string]string{"nfs-server": ends, "rpc-statd-notify": ends, "auth-rpcgss-module": ends, "nfs-mountd": stays, "nfs-idmapd": stays,
		"nfsdcld": stays, "rpc-statd": stays, "rpcbind": stays} {
		m.PutUnit(unit+".service.d/stand-in.conf", "[Service]\nExecStart=\n"+text)
	}
	for _, mount := range []string{"proc-fs-nfsd", "var-lib-nfs-rpc_pipefs"} {
		m.PutUnit(mount+".mount.d/stand-in.conf", "[Unit]\nConditionPathExists=/none\n")
	}
	// nfs-server-generator writes this for a folder in /etc/exports.
	m.PutUnit("nfs-server.service.d/order-with-mounts.conf", "[Unit]\nRequiresMountsFor=/srv/db\n")
}

func TestDebianUnits(t *testing.T) {
	if *debian == "" {
		t.Skip("run: make long JOB=debian-units")
	}
	all := machines(t, lab.Options{DiskMB: 64}, installDebian)
	alpha, beta := all[0], all[1]
	alpha.Sh("systemctl start volume; mkfs.ext4 -q -E lazy_itable_init=0 /dev/drbd1; systemctl stop volume")
	all[:2].Each(func(m *servicelab.Machine) {
		m.Sh("mkdir -p /srv/db; systemctl enable --now nginx smbd nmbd nfs-server nfs-client.target rpcbind")
	})
	const (
		states = "systemctl is-active nginx smbd nmbd nfs-server nfs-mountd nfs-idmapd nfsdcld | uniq"
		shared = "systemctl show -p InvocationID -p ActiveState rpcbind.socket rpcbind rpc-statd"
	)
	setUp := "urbdadm service db --mount /srv/db --address " + servicelab.Address + "/24 --unit nginx --unit nmb --unit smb"
	refused(t, alpha, "urbdadm service db --unit smb --unit nmb", "Give '--unit nmb.service' first")
	refused(t, alpha, setUp, "nfs-server.service requires the mount")
	t.Log(alpha.Sh(setUp + " --unit nfs-kernel-server"))
	expectOn := func(holder, other *servicelab.Machine) {
		t.Helper()
		awaitOutput(t, holder, states, "active")
		awaitOutput(t, other, states+" | grep -v -x -e inactive -e failed; pidof nginx smbd nmbd", "")
		awaitOutput(t, other, "curl -sS http://"+servicelab.Address+"/hello", "hello")
		other.Sh("bash -c ': </dev/tcp/" + servicelab.Address + "/445'")
	}
	alpha.Sh("echo hello >/srv/db/hello; sync /srv/db/hello")
	expectOn(alpha, beta)
	if text := alpha.Sh("urbdadm health --json db || :"); strings.Contains(text, `"service-`) {
		t.Errorf("health has a finding:\n%s", text)
	}

	t.Log("A reload is no failure, and a standby starts nothing.")
	alpha.Sh("systemctl reload nginx smbd; systemctl restart nfs-utils")
	before := alpha.Sh(shared)
	beta.Sh("systemctl start multi-user.target nginx smbd nmbd nfs-server nfs-mountd || :")
	expectOn(alpha, beta)

	t.Log("A move leaves the units that others need.")
	alpha.Sh("urbdadm move db beta")
	expectOn(beta, alpha)
	expect(t, alpha.Sh(shared), before)

	holder, other := beta, alpha
	for _, unit := range []string{"nginx", "smbd", "nfs-mountd"} {
		t.Log("The death of", unit, "moves the service.")
		holder.Sh("systemctl kill --kill-whom=main -s KILL " + unit)
		holder, other = other, holder
		expectOn(holder, other)
	}

	t.Log("A shutdown hands the service on, and a boot starts nothing.")
	holder.Shutdown()
	holder.Boot()
	expectOn(other, holder)
	if text := holder.Sh("journalctl --no-pager"); strings.Contains(text, "ordering cycle") {
		t.Errorf("the boot has a cycle:\n%s", text)
	}
}
