package genl

// ServiceParms are the parameters of CmdTellService. They are urbd's own.
type ServiceParms struct {
	Note string `nla:"1,note,max=3900"` // A JSON object, which the peers show as ConnectionFacts.ServiceNote.
}

func (*ServiceParms) nest() Nest { return NestServiceParms }

// MaxServiceNote is the length of the longest note of a service, in bytes.
const MaxServiceNote = 3800

// HintGroup is the multicast group of CmdHint. Listeners of DRBD's events are not in it.
const HintGroup = 2
