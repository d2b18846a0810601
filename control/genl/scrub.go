package genl

// ScrubParms are the parameters of CmdScrub. They are urbd's own.
type ScrubParms struct {
	Stop    bool   `nla:"1,stop"`
	Anew    bool   `nla:"2,anew"`             // Start from the beginning instead of continuing an unfinished scrub.
	Options string `nla:"3,options,max=1024"` // control.ScrubOptions in JSON.
}

func (*ScrubParms) nest() Nest { return NestScrubParms }
