package genl

// RestoreParms are the parameters of CmdRestore. They are urbd's own.
type RestoreParms struct {
	Record string `nla:"1,record,max=3800"` // The next control.Restore in JSON.
	Admits bool   `nla:"2,admits"`          // Whether NBD clients are let in although a restore is unfinished. It is ignored if Record is set.
}

func (*RestoreParms) nest() Nest { return NestRestoreParms }
