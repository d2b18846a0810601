package genl

// DRBD's messages carry only values, so they cannot tell an option that is left out from one that is written down with
// DRBD's default. Where that default is unsafe, urbd chooses for those who leave the option out, and has to know.

// QuorumIsUnset reports whether the configuration leaves the option quorum out.
func (o *ResourceOpts) QuorumIsUnset() bool { return o.Quorum == QuorumOff && !o.QuorumOffSet }

// TLSIsUnset reports whether the configuration leaves the option tls out.
func (c *NetConf) TLSIsUnset() bool { return !c.TLS && !c.TLSNoSet }

// writtenMark returns the field of s that is true if op is written down with its default value. It returns nil for
// the options for which that makes no difference.
func (op *Option) writtenMark(s Set) *bool {
	if o, ok := s.(*ResourceOpts); ok && op.Name == "quorum" {
		return &o.QuorumOffSet
	}
	if c, ok := s.(*NetConf); ok && op.Name == "tls" {
		return &c.TLSNoSet
	}
	return nil
}

// IsWritten reports whether the configuration names op although op has its default value, and that makes a difference.
func (op *Option) IsWritten(s Set) bool {
	if c, ok := s.(*PeerDeviceConf); ok {
		return c.Names(op)
	}
	mark := op.writtenMark(s)
	return mark != nil && *mark
}

// NoteWritten notes in s which options the request m has written down with their default values. m has changed s already.
func (o *OptionSet) NoteWritten(m *Message, s Set) {
	for i := range o.Options {
		op := &o.Options[i]
		if mark := op.writtenMark(s); mark != nil && m.hasField(o.Nest, op.Field) {
			*mark = op.IsDefault(s)
		}
	}
}

func (m *Message) hasField(n Nest, number uint16) bool {
	for _, data := range m.nests(n) {
		attrs, _ := Attrs(data) // A nest that is broken has no fields.
		for _, a := range attrs {
			if a.Attr.Type&typeMask == number {
				return true
			}
		}
	}
	return false
}
