package health

// This file reports what "urbdadm init --from" has left to be set up again.

// PendingSetup lists what a resource that was restored from a backup still lacks on this node. An item is cleared when
// the administrator sets it up, or explicitly switches it off.
type PendingSetup struct {
	LacksBackup, LacksMessages bool
}

func (j *checker) pendingSetup() {
	const began = "The resource has started anew from a backup, and "
	if j.PendingSetup.LacksBackup {
		f := Finding{Kind: BackupOff, Level: Warning, Reason: began + "its repeated backup is off.", Doing: doingNothing, Risk: "What is written here is in no backup."}
		f.Advise("Start it with 'urbdadm backup " + j.r.Name + " DESTINATION --every PERIOD'. 'urbdadm backup " + j.r.Name + " --every off' says that you do without it.")
		j.add(f)
	}
	if j.PendingSetup.LacksMessages {
		f := Finding{Kind: MessagesOff, Level: Warning, Reason: began + "the messages are off, because a backup does not have their settings.", Doing: doingNothing,
			Risk: "Nobody is told of a fault."}
		f.Advise("Start them with 'urbdadm notify --mail ADDRESS' or --url-file. 'urbdadm notify off' says that you do without them.")
		j.add(f)
	}
}
