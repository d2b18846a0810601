package servicelab

import (
	"cmp"
	"fmt"
)

// InstallPrograms has the units, the shells and ssh find the programs in dir, as a package does before it reloads the
// daemon. With "" they find those under test again.
func (m *Machine) InstallPrograms(dir string) {
	m.t.Helper()
	m.Shell(fmt.Sprintf(`mkdir -p /etc/bin; ln -sft /etc/bin %s/{urbd,urbdadm,urbdsetup,urbdmeta}; sed -i 's|%s/|/etc/bin/|' %s/urbd*.service`,
		cmp.Or(dir, programs()), programs(), units))
}

// TakeOver does what a package does after its programs have come.
func (m *Machine) TakeOver() {
	m.t.Helper()
	m.Sh("systemctl daemon-reload; systemctl reload urbd; systemctl try-restart 'urbd-promoter@*' 'urbd-backup@*'")
}
