package health

import "github.com/urbd/urbd/control/genl"

// service reports conditions that stop the I/O of the whole resource. promoter.go checks the service of "urbdadm
// service".
func (j *checker) service() {
	const risk = "Applications on this node hang. Nothing that was written is lost."
	r := j.r
	suspended := func(reason, doing string, causes ...cause) Finding {
		return Finding{Kind: Suspended, Level: Critical, Reason: reason, Doing: doing, Risk: risk, causes: causes}
	}
	if r.Facts.Unresponsive {
		f := Finding{Kind: Unresponsive, Level: Critical, Doing: "The daemon logs what the thread is doing, and replaces it if it has died.",
			Reason: "The thread that serves the resource does not answer. All other states are the last known ones.", Risk: risk}
		f.Advise("Read the daemon's log.", j.journal())
		j.add(f)
	}
	if why := r.Facts.Recovering; why != "" {
		f := Finding{Kind: IOWaits, Level: Warning, Reason: sentence("I/O has not gone on since the daemon was restarted: " + why),
			Doing: "The daemon takes the volumes over.", Risk: risk}
		f.Advise("If this lasts, read the daemon's log.", j.journal())
		j.add(f)
	}
	j.replacedHere()
	if r.Info.Susp {
		f := suspended("An administrator has suspended I/O.", doingNothing)
		f.Advise("Let I/O go on.", j.adm("resume-io", r.Name))
		j.add(f)
	}
	if r.Info.SuspQuorum && r.Info.Role == genl.RolePrimary { // On a Secondary nothing waits, and the lack of quorum is the finding.
		f := suspended("I/O waits, because this node has no quorum.", "I/O goes on as soon as quorum is back.", replacement, ofKind(NoQuorum))
		f.Risk += " 'urbdadm secondary --force " + r.Name + "' here would fail their requests instead."
		f.Advise("Ask again in a moment.", j.askOn(j.Node))
		j.add(f)
	}
	if r.Info.SuspNoD {
		f := suspended("I/O waits, because no node in reach has UpToDate data.", "I/O goes on as soon as good data are in reach.", replacement, ofKind(NoGoodData))
		f.Advise("Ask again in a moment.", j.askOn(j.Node))
		j.add(f)
	}
	if r.Info.SuspFen {
		f := suspended("I/O waits until the lost peer is outdated or fenced.", "The daemon goes by the answer of the handler fence-peer.")
		f.Advise("If the handler has failed, make sure that the peer is switched off. Only then run on " + j.Node + ": urbdadm resume-io " + r.Name)
		j.add(f)
	}
	if r.Info.FailIO {
		f := Finding{Kind: IOFails, Level: Warning, Reason: "This node was forced to become Secondary while a volume was in use.",
			Doing: "The daemon fails all requests of the programs that still have a volume open.",
			Risk:  "This node should not be promoted until those programs have ended."}
		advice := "Stop those programs on " + j.Node + ", and unmount the volumes."
		if who := r.Facts.ThrownOutUsers; who != "" {
			advice += " " + sentence("These still hold a device: "+who)
		}
		f.Advise(advice)
		j.add(f)
	}
	if who := r.Facts.StaleUsers; who != "" {
		f := Finding{Kind: IOFails, Level: Warning, Reason: sentence("Another node may have written while a volume stayed open on this Secondary: " + who),
			Doing: "The daemon does not promote this node, because a write of those users could undo the other node's writes.",
			Risk:  "This node cannot take over, and those users keep every other node from being promoted."}
		f.Advise("Stop those programs on " + j.Node + ", and unmount the volumes.")
		j.add(f)
	}
}
