package verbs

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
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/verb"
	"github.com/urbd/urbd/transport/ktls"
)

// This file implements "urbdadm doctor", which checks whether this machine and its configuration are fit to run the
// resources: the kernel, the ports, the certificates, the lower disks and the folder of the quorum votes. Unlike
// "urbdadm health", it needs no running daemon.

var doctorVerb = verb.Verb{Name: "doctor", Usage: verb.CheckedResources, Run: run(command.doctor), Example: "doctor",
	Options: []verb.Option{{Name: "json", Arg: getopt.Optional, Help: "Print the findings as JSON."}},
	Help:    "check this machine, and say how to fix what is wrong; exit code 0 is OK, 1 a warning, 2 critical"}

func (c command) doctor() int {
	m := machine.This()
	findings := m.VitalChecks()
	if os.Geteuid() != 0 {
		findings = append(findings, machine.Finding{Check: "rights", Problem: "The checks were made without the rights that the daemon has, so some may be wrong.", Remedy: "Run them as root."})
	}
	conf, confErr := c.LoadConfig()
	targets, configuration := c.doctorTargets(conf, confErr)
	volumes := 0
	for _, t := range conf.All() {
		volumes += len(t.Host.Volumes)
	}
	daemon, err := client.Examine("")
	if err != nil {
		daemon = &client.Tree{}
	}
	running := daemon.Resources
	if errors.Is(err, client.ErrSilent) { // The checks are also meant for a machine where no daemon runs yet.
		findings = append(findings, machine.Finding{Check: "daemon", Fatal: true, Problem: "The daemon runs, but does not answer.", Remedy: "See: urbdadm health"})
	}
	if release.IsRefusal(err) {
		findings = append(findings, machine.Finding{Check: "daemon", Fatal: true, Problem: "The tools cannot be used, because " + err.Error() + ".", Remedy: "See: urbd upgrade --help"})
	}
	disks, unreadable := lowerDisks(targets)
	findings = slices.Concat(findings, []machine.Finding{m.Ublk(volumes, err == nil), m.Udev()}, configuration, socketFileFindings(conf), unreadable,
		[]machine.Finding{m.LVM(disks)}, voteFindings(daemon.VoteFolder(), running), portFindings(targets, running), certificateFindings(targets, running),
		[]machine.Finding{resticFinding(targets)})

	level := health.OK
	for _, f := range findings {
		level = max(level, levelOf(f))
	}
	if c.Has("json") {
		c.PrintJSON(map[string]any{"level": level, "findings": findings})
		return int(level)
	}
	fmt.Fprintf(c.Out, "%v: %s\n", level, [...]string{"Nothing is wrong with this machine.", "urbd can run on this machine, but see the warnings.", "Something keeps resources from working on this machine."}[level])
	for _, f := range findings {
		terminal.Labelled(c.Out, strings.ToLower(levelOf(f).String()), f.Fine+f.Problem)
		if f.Remedy != "" {
			terminal.Labelled(c.Out, "remedy", f.Remedy)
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
func (c command) doctorTargets(conf verb.Config, err error) (targets []verb.Local, findings []machine.Finding) {
	wrong := func(problem, remedy string) {
		findings = append(findings, machine.Finding{Check: "configuration", Fatal: true, Problem: problem, Remedy: remedy})
	}
	if err != nil {
		wrong(fmt.Sprintf("The configuration cannot be used: %v", err), "Correct it, and check it: urbdadm dump")
		return nil, findings
	}
	if conf.Resources == nil {
		return nil, []machine.Finding{machine.Fine("configuration", "There is no configuration yet, so disks, ports and certificates were not checked.")}
	}
	if len(c.NamedResources()) == 0 {
		targets = conf.All()
		if len(targets) == 0 && len(conf.List) > 0 {
			wrong("No resource of the configuration names this host, "+conf.Node+".", "The name behind 'on' must be what 'uname -n' prints.")
		}
	}
	for _, name := range c.NamedResources() {
		if t, err := c.Find(name); err != nil {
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
func socketFileFindings(conf verb.Config) (findings []machine.Finding) {
	for _, problem := range slices.Concat(nbdconf.Problems(nbdconf.File), nbdconf.Idle(nbdconf.File, conf.VolumeNames(), true)) {
		findings = append(findings, machine.Finding{Check: "configuration", Problem: problem + ".",
			Remedy: "Correct the line. It has RESOURCE, RESOURCE/VOLUME or *, and then any of owner=USER, group=GROUP and mode=OCTAL."})
	}
	return findings
}

// connected reports whether the daemon has a connection of a resource up.
func connected(r *control.Resource, k config.Link) bool {
	if r == nil {
		return false
	}
	c := r.Connection(uint32(k.Peer.NodeID))
	return c != nil && c.Info.State == genl.Connected
}

// portFindings tries the ports of all connections that are not up.
func portFindings(targets []verb.Local, running []control.Resource) (findings []machine.Finding) {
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
		r := control.FindResource(running, t.Res.Name)
		for _, k := range t.Links() {
			if connected(r, k) {
				working++
				continue
			}
			if k.WitnessAddress() != "" { // Its path has only a placeholder.
				findings = append(findings, machine.Finding{Check: "ports", Problem: "The witness of " + t.Res.Name + " is not connected.",
					Remedy: "See why with: urbdadm health " + t.Res.Name})
				continue
			}
			for _, p := range k.Paths {
				if a := p.Ends[k.Side].Address; a.LacksInterface() {
					findings = append(findings, machine.Finding{Check: "configuration", Fatal: true,
						Problem: fmt.Sprintf("The link-local address %s of %s lacks its %%INTERFACE.", a.Addr, t.Res.Name),
						Remedy:  fmt.Sprintf("Write it as in [%s%%eth1]:%d on all nodes, and run: urbdadm adjust %s", a.Addr, a.Port, t.Res.Name)})
					continue
				}
				own, peer := p.Ends[k.Side].Address.HostPort(), p.Remote(k.Side).HostPort()
				if !checked[own] {
					checked[own] = true
					if f := machine.OwnPort(t.Res.Name, own); f.Problem != "" {
						findings = append(findings, f)
					}
				}
				tries = append(tries, func() machine.Finding { return machine.PeerPort(k.Peer.Name+" of "+t.Res.Name, own, peer) })
			}
		}
	}
	tried := make([]machine.Finding, len(tries))
	var wg sync.WaitGroup
	slots := make(chan struct{}, atOnce)
	for i, try := range tries {
		slots <- struct{}{}
		wg.Go(func() {
			tried[i] = try()
			<-slots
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
func certificateFindings(targets []verb.Local, running []control.Resource) (findings []machine.Finding) {
	const renew = "Put a certificate with this host's name, its key and the authority's certificate into the files that /etc/tlshd.conf names."
	problem := func(fatal bool, remedy, format string, args ...any) []machine.Finding {
		return append(findings, machine.Finding{Check: "certificates", Fatal: fatal, Problem: fmt.Sprintf(format, args...), Remedy: remedy})
	}
	encrypted, fromFiles := false, false
	for _, t := range targets {
		for _, k := range t.Links() {
			if on, _ := k.Net.Get(config.Find(config.SectionNet, "tls")); on == "yes" {
				inKeyring, _ := k.Net.Get(config.Find(config.SectionNet, "tls-certificate"))
				encrypted, fromFiles = true, fromFiles || inKeyring == ""
			}
		}
		if r := control.FindResource(running, t.Res.Name); r != nil {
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
	if err := ktls.Available(); err != nil {
		findings = problem(true, "Load the module with 'modprobe tls', or boot a kernel with CONFIG_TLS.", "The kernel cannot encrypt: %v.", err)
	}
	if !fromFiles {
		return append(findings, machine.Fine("certificates", "The certificates are in the kernel's keyring. The daemon checks them when the resource is up."))
	}
	credentials, err := ktls.Load(ktls.Keys{}, ktls.ConfigFiles...)
	if err == nil {
		err = credentials.Predict(nil, "", time.Now())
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

// voteFindings is doctor's check of the folder of the votes. It uses the daemon's view of the folder if a daemon has
// answered.
func voteFindings(ofNode genl.ResourceFacts, running []control.Resource) (findings []machine.Finding) {
	seenBy := "the daemon"
	if ofNode.VoteFolder == "" {
		folder := votes.Dir(folders.VarLib, "")
		ofNode = genl.ResourceFacts{VoteFolder: folders.VarLib, VotesUnwritable: machine.WhyUnwritable(folder), VotesVolatile: machine.WhyVolatile(folder)}
		seenBy = "this command"
	}
	ofNode.VotesGone = false
	wrong := health.OfVoteFolder("", ofNode)
	for _, r := range running {
		wrong = append(wrong, health.OfVoteFolder(r.Name, genl.ResourceFacts{VoteFolder: ofNode.VoteFolder, VotesGone: r.Facts.VotesGone})...)
	}
	for _, f := range wrong {
		findings = append(findings, machine.Finding{Check: "votes", Problem: f.Reason + " That matters for resources with quorum.", Remedy: f.Next})
	}
	if len(findings) == 0 {
		return []machine.Finding{machine.Fine("votes", "Votes can be stored in %s and outlast a reboot, as %s sees that folder.", ofNode.VoteFolder, seenBy)}
	}
	return findings
}
