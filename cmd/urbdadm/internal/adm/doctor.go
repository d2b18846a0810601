package adm

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/config/nbdconf"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/transport/ktls"
)

func init() {
	addCommand(command{name: "doctor", noConfig: true, usage: judgedResources, run: (*app).doctor, example: "doctor",
		extra: []cmdOption{{name: "json", arg: getopt.Optional, help: "Print the findings as JSON."}},
		help:  "check this machine, and say how to mend what is wrong; exit code 0 is OK, 1 a warning, 2 critical"})
}

func (a *app) doctor([]target) int {
	m := machine.This()
	findings := m.VitalChecks()
	if os.Geteuid() != 0 {
		findings = append(findings, machine.Finding{Check: "rights", Problem: "The checks were made without the rights that the daemon has, so some may be wrong.", Remedy: "Run them as root."})
	}
	targets, configuration := a.doctorTargets()
	volumes := 0
	if a.conf != nil {
		for _, t := range a.all() {
			volumes += len(t.volumes())
		}
	}
	daemon, err := client.Examine("")
	if err != nil {
		daemon = &client.Tree{}
	}
	running := daemon.Resources
	if errors.Is(err, client.ErrSilent) { // The checks are also meant for a machine where no daemon runs yet.
		findings = append(findings, machine.Finding{Check: "daemon", Fatal: true, Problem: "The daemon runs, but does not answer.", Remedy: "See: urbdadm health"})
	}
	disks, unreadable := lowerDisks(targets)
	findings = slices.Concat(findings, []machine.Finding{m.Ublk(volumes), m.Udev()}, configuration, socketFileFindings(), unreadable,
		[]machine.Finding{m.LVM(disks)}, voteFindings(daemon.VoteFolder(), running), portFindings(targets, running), certificateFindings(targets, running))

	level := health.OK
	for _, f := range findings {
		level = max(level, levelOf(f))
	}
	if a.has("json") {
		a.printJSON(map[string]any{"level": level, "findings": findings})
		return int(level)
	}
	fmt.Fprintf(a.stdout, "%v: %s\n", level, [...]string{"Nothing is wrong with this machine.", "urbd can run on this machine, but see the warnings.", "Something keeps resources from working on this machine."}[level])
	for _, f := range findings {
		labelled(a.stdout, strings.ToLower(levelOf(f).String()), f.Fine+f.Problem)
		if f.Remedy != "" {
			labelled(a.stdout, "remedy", f.Remedy)
		}
	}
	return int(level)
}

func levelOf(f machine.Finding) health.Level {
	switch {
	case f.Fatal:
		return health.Critical
	case f.Problem != "":
		return health.Warning
	}
	return health.OK
}

// doctorTargets returns the resources to be checked, and what is to be said of the configuration.
func (a *app) doctorTargets() (targets []target, findings []machine.Finding) {
	wrong := func(problem, remedy string) {
		findings = append(findings, machine.Finding{Check: "configuration", Fatal: true, Problem: problem, Remedy: remedy})
	}
	if err := a.loadIfConfigured(); err != nil {
		wrong(fmt.Sprintf("The configuration cannot be used: %v", err), "Correct it, and check it: urbdadm dump")
		return nil, findings
	}
	if a.conf == nil {
		return nil, []machine.Finding{machine.Fine("configuration", "There is no configuration yet, so disks, ports and certificates were not checked.")}
	}
	if len(a.namedResources()) == 0 {
		targets = a.all()
		if len(targets) == 0 && len(a.conf.List) > 0 {
			wrong("No resource of the configuration names this host, "+a.node+".", "The name behind 'on' must be what 'uname -n' prints.")
		}
	}
	for _, name := range a.namedResources() {
		if t, err := a.find(name); err != nil {
			wrong(err.Error(), "Check the name: urbdadm sh-resources")
		} else {
			targets = append(targets, t)
		}
	}
	if len(findings) == 0 {
		findings = append(findings, machine.Fine("configuration", "The configuration can be read."))
	}
	return targets, findings
}

// socketFileFindings are the mistakes in the file that says which volumes are NBD sockets.
func socketFileFindings() (findings []machine.Finding) {
	for _, problem := range nbdconf.Problems(nbdconf.File) {
		findings = append(findings, machine.Finding{Check: "configuration", Problem: problem + ".",
			Remedy: "Correct the line. It has RESOURCE, RESOURCE/VOLUME or *, and then any of owner=USER, group=GROUP and mode=OCTAL."})
	}
	return findings
}

// connected reports whether the daemon has a connection of a resource up.
func connected(r *control.Resource, k link) bool {
	if r == nil {
		return false
	}
	c := r.Connection(uint32(k.peer.NodeID))
	return c != nil && c.Info.State == genl.Connected
}

// portFindings tries the ports of all connections that are not up.
func portFindings(targets []target, running []control.Resource) (findings []machine.Finding) {
	const atOnce = 256
	var tries []func() machine.Finding
	working, checked := 0, map[string]bool{}
	for _, r := range running {
		for _, c := range r.Connections {
			for _, p := range c.Paths {
				checked[p.MyAddr.AddrPort.String()] = true // The daemon may be who listens there.
			}
		}
	}
	for _, t := range targets {
		r := control.FindResource(running, t.res.Name)
		for _, k := range t.links() {
			if connected(r, k) {
				working++
				continue
			}
			for _, p := range k.Paths {
				own, peer := p.Ends[k.side].Address.HostPort(), p.Remote(k.side).HostPort()
				if !checked[own] {
					checked[own] = true
					if f := machine.OwnPort(t.res.Name, own); f.Problem != "" {
						findings = append(findings, f)
					}
				}
				tries = append(tries, func() machine.Finding { return machine.PeerPort(k.peer.Name+" of "+t.res.Name, own, peer) })
			}
		}
	}
	tried := make([]machine.Finding, len(tries))
	var wg sync.WaitGroup
	places := make(chan struct{}, atOnce)
	for i, try := range tries {
		places <- struct{}{}
		wg.Go(func() {
			tried[i] = try()
			<-places
		})
	}
	wg.Wait()
	if working > 0 {
		findings = append(findings, machine.Fine("ports", "Connections that are up, and so have open ports: %d.", working))
	}
	return append(findings, tried...)
}

// certificateNotice is how long before its end a certificate is warned of.
const certificateNotice = 30 * 24 * time.Hour

// certificateFindings checks our own certificates, and adds what the daemon has seen of the peers'.
func certificateFindings(targets []target, running []control.Resource) (findings []machine.Finding) {
	const renew = "Put a certificate with this host's name, its key and the authority's certificate into the files that /etc/tlshd.conf names."
	problem := func(fatal bool, remedy, format string, args ...any) []machine.Finding {
		return append(findings, machine.Finding{Check: "certificates", Fatal: fatal, Problem: fmt.Sprintf(format, args...), Remedy: remedy})
	}
	encrypted, fromFiles := false, false
	for _, t := range targets {
		for _, k := range t.links() {
			if on, _ := k.Net.Get(config.Find(config.SectionNet, "tls")); on == "yes" {
				inKeyring, _ := k.Net.Get(config.Find(config.SectionNet, "tls-certificate"))
				encrypted, fromFiles = true, fromFiles || inKeyring == ""
			}
		}
		if r := control.FindResource(running, t.res.Name); r != nil {
			for _, c := range r.Connections {
				if c.Stats.TLSWarning != "" {
					findings = problem(false, "Renew that certificate on the node that shows it.", "TLS of %s to %s: %s", r.Name, c.Net.Name, c.Stats.TLSWarning)
				}
			}
		}
	}
	if !encrypted {
		return append(findings, machine.Fine("certificates", "No connection is configured with TLS."))
	}
	if err := kernelTLS(); err != nil {
		findings = problem(true, "Load the module with 'modprobe tls', or boot a kernel with CONFIG_TLS.", "The kernel cannot encrypt: %v.", err)
	}
	if !fromFiles {
		return append(findings, machine.Fine("certificates", "The certificates are in the kernel's keyring. The daemon checks them when the resource is up."))
	}
	credentials, err := ktls.Load(ktls.Keys{}, ktls.ConfigFiles...)
	if err == nil {
		err = credentials.Foresee(nil, "", time.Now())
	}
	if err != nil {
		return problem(true, renew, "This node's certificates cannot be used: %v.", err)
	}
	end := credentials.Expiry(nil)
	if time.Until(end.At) < certificateNotice {
		return problem(false, renew, "The certificate %s ends on %s.", end.Subject, end.At.Format(time.DateOnly))
	}
	return append(findings, machine.Fine("certificates", "This node's certificates are valid until %s.", end.At.Format(time.DateOnly)))
}
