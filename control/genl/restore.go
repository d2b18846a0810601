package genl

// RestoreParms are the parameters of CmdRestore. They are urbd's own.
type RestoreParms struct {
	Record string `nla:"1,record,max=3800"` // The next control.Restore in JSON.
	Admits bool   `nla:"2,admits"`          // It counts only without a record.
}

func (*RestoreParms) nest() Nest { return NestRestoreParms }
