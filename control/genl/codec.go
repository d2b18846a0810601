package genl

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/vishvananda/netlink/nl"
)

// A Set is a struct that travels as one top-level nest. Its fields carry the tag
//
//	nla:"NUMBER,C_NAME[,required][,invariant][,sensitive][,max=BYTES]"
//
// required: a request without it is refused with ERR_MANDATORY_TAG.
// invariant: *-options may repeat the value but not change it.
// sensitive: left out of replies to unprivileged readers.
// mandatory: a daemon that does not know the option refuses a request that sets it.
// max: size of the C array that holds a string, its NUL included.
//
// Go types stand for netlink types: bool is a u8 flag, uint32 and int32 kinds are
// 4 bytes, uint64 is 8 bytes, string is NUL-terminated, []string repeats the
// attribute, Addr is a struct sockaddr, and [32]uint64 is binary.
type Set interface{ nest() Nest }

// An AttrError is a field that cannot be what it claims to be: the sender's fault.
type AttrError struct {
	Nest   Nest
	Field  string // C name, empty if the nest itself is broken
	Reason string
}

func (e *AttrError) Error() string {
	if e.Field == "" {
		return fmt.Sprintf("attribute %v: %s", e.Nest, e.Reason)
	}
	return fmt.Sprintf("attribute %v.%s: %s", e.Nest, e.Field, e.Reason)
}

// A MandatoryError is an attribute that we do not know although its sender says
// that ignoring it would be wrong: ERR_MANDATORY_TAG.
type MandatoryError struct {
	Nest   Nest
	Number uint16
}

func (e *MandatoryError) Error() string {
	return fmt.Sprintf("attribute %v: field %d is unknown and mandatory", e.Nest, e.Number)
}

// An InvariantError is an attempt to change what is fixed at creation:
// ERR_INVALID_REQUEST.
type InvariantError struct {
	Nest  Nest
	Field string
}

func (e *InvariantError) Error() string {
	return fmt.Sprintf("attribute %v.%s cannot be changed", e.Nest, e.Field)
}

type field struct {
	num                            uint16
	name                           string
	index                          int // in the Go struct
	max                            int
	required, invariant, sensitive bool
	mandatory                      bool
	omitZero                       bool // The field is sent only if it is not zero.
}

// known caches the fields of each Set type. Each message needs them, and a dump has thousands of messages.
var known sync.Map

// fieldsOf reads the tags of a set. The caller must not change the result.
func fieldsOf(t reflect.Type) []field {
	if all, ok := known.Load(t); ok {
		return all.([]field)
	}
	all := readTags(t)
	known.Store(t, all)
	return all
}

func readTags(t reflect.Type) []field {
	var out []field
	for i := range t.NumField() {
		tag := t.Field(i).Tag.Get("nla")
		if tag == "" {
			continue
		}
		out = append(out, parseTag(t, i, tag))
	}
	return out
}

func parseTag(t reflect.Type, index int, tag string) field {
	parts := strings.Split(tag, ",")
	num, err := strconv.Atoi(parts[0])
	if err != nil || len(parts) < 2 {
		panic(fmt.Sprintf("genl: %v: tag %q", t, tag))
	}
	f := field{num: uint16(num), name: parts[1], index: index}
	for _, rule := range parts[2:] {
		switch {
		case rule == "required":
			f.required = true
		case rule == "invariant":
			f.invariant = true
		case rule == "mandatory":
			f.mandatory = true
		case rule == "omitzero":
			f.omitZero = true
		case rule == "sensitive":
			f.sensitive = true
		case strings.HasPrefix(rule, "max="):
			f.max, _ = strconv.Atoi(rule[len("max="):])
		default:
			panic(fmt.Sprintf("genl: %v: rule %q", t, rule))
		}
	}
	return f
}

// structOf returns the struct behind a set, which must be a pointer.
func structOf(s Set) reflect.Value { return reflect.ValueOf(s).Elem() }

// Put appends all fields of s as one nest.
func (m *Message) Put(s Set) { m.put(s, true) }

// PutPublic appends s without its sensitive fields.
func (m *Message) PutPublic(s Set) { m.put(s, false) }

func (m *Message) put(s Set, privileged bool) {
	v := structOf(s)
	m.nest(s.nest(), func(w writer) {
		for _, f := range fieldsOf(v.Type()) {
			if f.omitZero && v.Field(f.index).IsZero() {
				continue
			}
			if privileged || !f.sensitive {
				w.value(f.num, v.Field(f.index))
			}
		}
	})
}

// A FieldValue is one field of a set by number, for requests that mention only
// some of them.
type FieldValue struct {
	Number uint16
	Value  any // of a type that a Set may hold
}

// PutFields appends a nest with just these fields. It appends nothing if there are no fields.
func (m *Message) PutFields(n Nest, fields ...FieldValue) {
	if len(fields) == 0 {
		return
	}
	m.nest(n, func(w writer) {
		for _, f := range fields {
			w.value(f.Number, reflect.ValueOf(f.Value))
		}
	})
}

func (w writer) value(num uint16, v reflect.Value) {
	if a, ok := v.Interface().(Addr); ok {
		if a.IsValid() {
			w.put(num, a.sockaddr())
		}
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		w.put(num, []byte{flagByte(v.Bool())})
	case reflect.Uint32:
		w.put(num, nl.Uint32Attr(uint32(v.Uint())))
	case reflect.Int32:
		w.put(num, nl.Uint32Attr(uint32(v.Int())))
	case reflect.Uint64:
		w.put64(num, v.Uint())
	case reflect.String:
		w.put(num, nl.ZeroTerminated(v.String()))
	case reflect.Slice:
		for i := range v.Len() {
			w.value(num, v.Index(i))
		}
	case reflect.Array:
		var b []byte
		for i := range v.Len() {
			b = binary.NativeEndian.AppendUint64(b, v.Index(i).Uint())
		}
		w.put(num, b)
	default:
		panic(fmt.Sprintf("genl: field %d of type %v", num, v.Type()))
	}
}

// Get overwrites the fields of s that the message carries and leaves the others
// alone. It reports whether the nest is there at all.
func (m *Message) Get(s Set) (bool, error) { return m.get(s, false) }

// Change is Get for *-options: an invariant field that differs from what s holds
// is an InvariantError.
func (m *Message) Change(s Set) (bool, error) { return m.get(s, true) }

func (m *Message) get(s Set, change bool) (bool, error) {
	nests := m.nests(s.nest())
	v := structOf(s)
	fields := fieldsOf(v.Type())
	for _, data := range nests {
		if err := decodeNest(s.nest(), data, v, fields, change); err != nil {
			return true, err
		}
	}
	return len(nests) > 0, nil
}

func decodeNest(n Nest, data []byte, v reflect.Value, fields []field, change bool) error {
	attrs, err := Attrs(data)
	if err != nil {
		return &AttrError{Nest: n, Reason: err.Error()}
	}
	for _, a := range attrs {
		num := a.Attr.Type & typeMask
		f := findField(fields, num)
		switch {
		case f != nil:
			if err := decodeField(n, f, a.Value, v.Field(f.index), change); err != nil {
				return err
			}
		case a.Attr.Type&flagMandatory != 0 && num != padAttr:
			return &MandatoryError{n, num}
		}
	}
	return nil
}

func findField(fields []field, num uint16) *field {
	for i := range fields {
		if fields[i].num == num {
			return &fields[i]
		}
	}
	return nil
}

func decodeField(n Nest, f *field, data []byte, into reflect.Value, change bool) error {
	got := reflect.New(into.Type()).Elem()
	got.Set(into)
	if reason := decodeValue(f, data, got); reason != "" {
		return &AttrError{Nest: n, Field: f.name, Reason: reason}
	}
	if change && f.invariant {
		if !reflect.DeepEqual(got.Interface(), into.Interface()) {
			return &InvariantError{n, f.name}
		}
		return nil
	}
	into.Set(got)
	return nil
}

// decodeValue returns what is wrong with data, or "".
func decodeValue(f *field, data []byte, v reflect.Value) string {
	if _, ok := v.Interface().(Addr); ok {
		a, reason := parseSockaddr(data)
		v.Set(reflect.ValueOf(a))
		return reason
	}
	switch v.Kind() {
	case reflect.Bool:
		if len(data) < 1 {
			return wrongSize(data, 1)
		}
		v.SetBool(data[0] != 0)
	case reflect.Uint32:
		if len(data) < 4 {
			return wrongSize(data, 4)
		}
		v.SetUint(uint64(binary.NativeEndian.Uint32(data)))
	case reflect.Int32:
		if len(data) < 4 {
			return wrongSize(data, 4)
		}
		v.SetInt(int64(int32(binary.NativeEndian.Uint32(data))))
	case reflect.Uint64:
		if len(data) < 8 {
			return wrongSize(data, 8)
		}
		v.SetUint(binary.NativeEndian.Uint64(data))
	case reflect.String:
		s, reason := nulString(f, data)
		v.SetString(s)
		return reason
	case reflect.Slice:
		s, reason := nulString(f, data)
		v.Set(reflect.Append(v, reflect.ValueOf(s)))
		return reason
	case reflect.Array:
		for i := 0; i < v.Len() && len(data) >= 8*(i+1); i++ {
			v.Index(i).SetUint(binary.NativeEndian.Uint64(data[8*i:]))
		}
	}
	return ""
}

// nulString reads an NLA_NUL_STRING: the NUL must be there, and the text must fit
// the C array of the field.
func nulString(f *field, data []byte) (string, string) {
	end := bytes.IndexByte(data, 0)
	if end < 0 {
		return "", "string without terminating NUL"
	}
	if f.max > 0 && end >= f.max {
		return "", fmt.Sprintf("string of %d bytes, at most %d fit", end, f.max-1)
	}
	return string(data[:end]), ""
}

func wrongSize(data []byte, want int) string {
	return fmt.Sprintf("%d bytes, want %d", len(data), want)
}

func flagByte(b bool) byte {
	if b {
		return 1
	}
	return 0
}

// nests returns the payloads of the top-level attributes with number n.
func (m *Message) nests(n Nest) (out [][]byte) {
	attrs, _ := Attrs(m.body) // Parse has checked them
	for _, a := range attrs {
		if Nest(a.Attr.Type&typeMask) == n {
			out = append(out, a.Value)
		}
	}
	return out
}

// Has reports whether the message carries the nest.
func (m *Message) Has(n Nest) bool { return len(m.nests(n)) > 0 }

// HasField reports whether the message carries field num of nest n.
func (m *Message) HasField(n Nest, num uint16) bool {
	for _, data := range m.nests(n) {
		attrs, _ := Attrs(data) // Get says what is wrong with them
		if slices.ContainsFunc(attrs, func(a syscall.NetlinkRouteAttr) bool { return a.Attr.Type&typeMask == num }) {
			return true
		}
	}
	return false
}

// Missing returns the C names of the required fields of s that the message lacks.
func (m *Message) Missing(s Set) []string {
	var out []string
	for _, f := range fieldsOf(structOf(s).Type()) {
		if f.required && !m.HasField(s.nest(), f.num) {
			out = append(out, f.name)
		}
	}
	return out
}

// CheckTop refuses top-level nests that are unknown and flagged mandatory.
func (m *Message) CheckTop() error {
	attrs, err := Attrs(m.body)
	for _, a := range attrs {
		if n := Nest(a.Attr.Type & typeMask); a.Attr.Type&flagMandatory != 0 && !n.known() {
			return &MandatoryError{n, 0}
		}
	}
	return err
}
