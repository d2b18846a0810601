package genl

// ScrubParms are the parameters of CmdScrub. They are urbd's own.
type ScrubParms struct {
	Stop    bool   `nla:"1,stop"`
	Anew    bool   `nla:"2,anew"`             // A scrub that has not finished is not gone on with.
	Options string `nla:"3,options,max=1024"` // control.ScrubOptions in JSON.
}

func (*ScrubParms) nest() Nest { return NestScrubParms }
