package control

import "github.com/urbd/urbd/control/genl"

// CheckOptions tells whether a daemon would accept these options for a new connection or volume, as
// far as that does not depend on its state. texts has the values by name, as a command line gives them.
// Tools use it to check a plan before its first step.
func CheckOptions(set *genl.OptionSet, texts map[string]string) Result {
	var fields []genl.FieldValue
	for i := range set.Options {
		op := &set.Options[i]
		text, given := texts[op.Name]
		if !given {
			continue
		}
		f, err := set.Parse(op, text)
		if err != nil {
			return Fail(genl.ErrInvalidRequest, "option %s: %v", op.Name, err)
		}
		fields = append(fields, f)
	}
	m, values := genl.NewMessage(genl.CmdNewPeer, genl.NoMinor, 0), set.New()
	m.PutFields(set.Nest, fields...)
	set.SetDefaults(values)
	if _, err := m.Get(values); err != nil {
		return Fail(genl.ErrInvalidRequest, "%v", err)
	}
	set.NoteWritten(m, values)
	switch c := values.(type) {
	case *NetConf:
		return checkNewNetConf(c)
	case *DeviceConf:
		return checkDeviceConf(c)
	}
	return OK()
}
