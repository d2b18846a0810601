package health

import (
	"fmt"
	"strings"
)

// This file reports differences between the configuration file and the running resource. The caller has made the
// comparison.

// A Comparison is the result of comparing a resource's configuration with what runs. Its texts are full sentences.
type Comparison struct {
	// WhyUnknown says why the comparison could not be made, or only in part.
	WhyUnknown string
	// IsAbsent says that the configuration does not give the resource to this node.
	IsAbsent bool
	// Differences are those that "adjust" removes without touching a disk.
	Differences []string
	// OtherDisks are the differences for which "adjust" would detach a disk that is attached.
	OtherDisks []string
	// MissingHandlers name the handlers that could not be run.
	MissingHandlers []string
	// OpenHandlers are the handlers with arguments that every user can read.
	OpenHandlers []OpenHandler
	// MissingAddresses name the paths whose address this machine does not have.
	MissingAddresses []string
	// IsNotEnabled says that systemd has started the resource, and would not do so at the next boot.
	IsNotEnabled bool
}

// An OpenHandler is a handler in a file that is not private.
type OpenHandler struct {
	Name, File      string
	SeemsToBeSecret bool
}

// openHandlers warns only of what looks like a password, because most handlers of DRBD's manual have a harmless argument.
func (j *checker) openHandlers() {
	for _, h := range j.File.OpenHandlers {
		text := fmt.Sprintf("Every user can read the handler %s in %s", h.Name, h.File)
		if !h.SeemsToBeSecret {
			j.note("%s. If it has a password, run: chmod o= %s", text, h.File)
			continue
		}
		f := Finding{Kind: BadHandler, Level: Warning, Reason: text + ", and it seems to have a password.", Doing: doingNothing,
			Risk: "Whoever can log in here can use that password."}
		f.Advise("Make the file private, and then change the password.", Command{j.Node, []string{"chmod", "o=", h.File}})
		j.add(f)
	}
}

func (j *checker) configuration() {
	file, name := j.File, j.r.Name
	if file == nil {
		return
	}
	differs := func(reason, risk string) Finding {
		return Finding{Kind: ConfigDiffers, Level: Warning, Reason: reason, Doing: "The daemon does not read the configuration.", Risk: risk}
	}
	if file.WhyUnknown != "" {
		f := Finding{Kind: NotChecked, Level: Warning, Reason: "It is not known whether " + name + " runs as it is configured: " + sentence(file.WhyUnknown),
			Doing: doingNothing, Risk: "A node or a disk may be missing, and the next boot may bring up something else.", causes: []cause{ofKind(Unresponsive)}}
		f.Advise("Ask again as root.", j.askOn(j.Node))
		j.add(f)
	}
	if file.IsAbsent {
		f := differs(fmt.Sprintf("%s is up, but the configuration does not give it to a host named %s.", name, j.Node), "It does not come up at the next boot, and urbdadm cannot manage it.")
		f.Advise(fmt.Sprintf("If this host was renamed, give it its name back, or correct 'on' in the configuration of all nodes. If the resource is to go, run on %s: urbdsetup down %s", j.Node, name))
		j.add(f)
	}
	switch {
	case len(file.OtherDisks) > 0:
		f := differs(strings.Join(file.OtherDisks, " "), "The next boot goes by the configuration, and leaves out the disk that has the data.")
		f.Advise(fmt.Sprintf("Correct the configuration on %s. Only if the disk is to be replaced, run there: urbdadm adjust %s", j.Node, name))
		j.add(f)
	case len(file.Differences) > 0:
		f := differs(strings.Join(file.Differences, " "), "What you have configured is not in force, and the next boot changes what runs.")
		f.Advise("Correct the configuration if it is wrong, and put it into effect.", j.adm("adjust", name))
		j.add(f)
	}
	if len(file.MissingHandlers) > 0 {
		f := Finding{Kind: BadHandler, Level: Warning, Reason: strings.Join(file.MissingHandlers, " "), Doing: doingNothing,
			Risk: "A handler that cannot be run has not agreed: no peer is fenced, and no resync that waits for it begins."}
		f.Advise(fmt.Sprintf("Install the program on %s, or correct the section 'handlers' there.", j.Node))
		j.add(f)
	}
	j.openHandlers()
	if len(file.MissingAddresses) > 0 {
		f := Finding{Kind: PathDown, Level: Warning, Reason: strings.Join(file.MissingAddresses, " "), Doing: "The daemon uses the other paths.",
			Risk: "The connection has fewer paths to fall back on than you have configured."}
		f.Advise("Bring the interface up, or correct the configuration.", Command{j.Node, []string{"ip", "address"}})
		j.add(f)
	}
	if file.IsNotEnabled {
		f := differs(fmt.Sprintf("systemd has started urbd@%s.service, but that unit is not enabled.", name), "The resource does not come up at the next boot, unless a cluster manager starts it.")
		f.Advise("", Command{j.Node, []string{"systemctl", "enable", "urbd@" + name + ".service"}})
		j.add(f)
	}
}
