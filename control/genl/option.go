package genl

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// OptionKind says how the value of an option is written.
type OptionKind uint8

// Kinds of option, in the words of drbdsetup's xml-help.
const (
	Numeric         OptionKind = iota // NUMBER[K|M|G|s]
	Boolean                           // yes, no
	Handler                           // one of the symbols
	String                            // text
	NumericOrSymbol                   // number or symbol
)

// An Option is one --name=value of a command: a field of a set, its range,
// default and unit.
type Option struct {
	Name     string
	Field    uint16 // number of the field in the nest
	Kind     OptionKind
	Min, Max int64
	Default  int64    // in native units; the symbol's value for Handler
	Prefix   byte     // native unit: '1', 'k' (1024 bytes) or 's' (512 bytes)
	Unit     string   // what drbdsetup prints as the unit
	Symbols  []Symbol // Handler, NumericOrSymbol
	Fixed    bool     // cannot be changed later with *-options
	IsIdle   bool     // urbd accepts the option, and does not act on it yet.
	Help     string   // what it does; "" for those of single commands
}

// A Symbol is a word for a number.
type Symbol struct {
	Name  string
	Value int64
}

// An OptionSet is the options that live in one Set.
type OptionSet struct {
	Nest    Nest
	New     func() Set // zero value of the set
	Options []Option
}

// Find returns the option of that name, nil if there is none.
func (o *OptionSet) Find(name string) *Option {
	for i := range o.Options {
		if o.Options[i].Name == name {
			return &o.Options[i]
		}
	}
	return nil
}

// SetDefaults gives every option of s its default. Other fields stay.
func (o *OptionSet) SetDefaults(s Set) { o.setDefaults(s, true) }

// ResetDefaults is SetDefaults for *-options --set-defaults: options that are
// fixed at creation and those without a default of their own keep their value.
func (o *OptionSet) ResetDefaults(s Set) { o.setDefaults(s, false) }

func (o *OptionSet) setDefaults(s Set, fixed bool) {
	for i := range o.Options {
		op := &o.Options[i]
		if op.Name == "_name" || op.Fixed && !fixed {
			continue
		}
		if mark := op.writtenMark(s); mark != nil {
			*mark = false
		}
		v := fieldByNumber(s, op.Field)
		if op.Kind == String {
			v.SetZero()
			continue
		}
		setNumber(v, op.Default)
	}
}

// Parse turns the text of an option into the field that carries it. The error
// says what a value may be.
func (o *OptionSet) Parse(op *Option, text string) (FieldValue, error) {
	v := reflect.New(fieldByNumber(o.New(), op.Field).Type()).Elem()
	if op.Kind == String {
		return o.parseString(op, v, text)
	}
	n, err := op.parseNumber(text)
	if err != nil {
		return FieldValue{}, err
	}
	setNumber(v, n)
	if o.fieldOf(op).mandatory && n != op.Default {
		return FieldValue{op.Field | flagMandatory, v.Interface()}, nil
	}
	return FieldValue{op.Field, v.Interface()}, nil
}

// Assign gives an option of s the value that a configuration has for it. It leaves the serials of keys alone.
func (o *OptionSet) Assign(s Set, op *Option, text string) error {
	v := fieldByNumber(s, op.Field)
	if op.Kind == String {
		if v.Kind() == reflect.String {
			v.SetString(text)
		}
		return nil
	}
	n, err := op.parseNumber(text)
	if err != nil {
		return err
	}
	setNumber(v, n)
	if mark := op.writtenMark(s); mark != nil {
		*mark = op.IsDefault(s)
	}
	return nil
}

func (o *OptionSet) parseString(op *Option, v reflect.Value, text string) (FieldValue, error) {
	if v.Kind() == reflect.Int32 { // serial of a key
		n, err := op.parseKey(text)
		if err != nil {
			return FieldValue{}, err
		}
		v.SetInt(int64(n))
		return FieldValue{op.Field, v.Interface()}, nil
	}
	limit := o.fieldOf(op).max
	if limit > 0 && len(text) >= limit {
		return FieldValue{}, fmt.Errorf("too long, at most %d characters", limit-1)
	}
	return FieldValue{op.Field, text}, nil
}

func (o *OptionSet) fieldOf(op *Option) *field {
	return findField(fieldsOf(structOf(o.New()).Type()), op.Field)
}

func (op *Option) parseNumber(text string) (int64, error) {
	switch op.Kind {
	case Boolean:
		switch text {
		case "yes", "":
			return 1, nil
		case "no":
			return 0, nil
		}
		return 0, fmt.Errorf("must be yes or no")
	case Handler:
		if n, ok := op.symbol(text); ok {
			return n, nil
		}
		return 0, fmt.Errorf("must be one of %s", strings.Join(op.SymbolNames(), ", "))
	case NumericOrSymbol:
		if n, ok := op.symbol(text); ok {
			return n, nil
		}
	}
	n, err := ParseSize(text, op.prefix())
	switch {
	case err != nil:
		return 0, err
	case n < op.Min || n > op.Max:
		return 0, fmt.Errorf("must be within %d ... %d", op.Min, op.Max)
	}
	return n, nil
}

func (op *Option) prefix() byte {
	if op.Prefix == 0 {
		return '1'
	}
	return op.Prefix
}

func (op *Option) symbol(name string) (int64, bool) {
	for _, s := range op.Symbols {
		if strings.EqualFold(s.Name, name) {
			return s.Value, true
		}
	}
	return 0, false
}

// SymbolNames lists the words that the option accepts.
func (op *Option) SymbolNames() []string {
	var out []string
	for _, s := range op.Symbols {
		out = append(out, s.Name)
	}
	return out
}

// Text prints the value that s holds, as drbdsetup show does: numbers with the
// suffix of their native unit.
func (op *Option) Text(s Set) string {
	v := fieldByNumber(s, op.Field)
	if v.Kind() == reflect.String {
		return v.String()
	}
	if op.Kind == String {
		return describeKey(v.Int())
	}
	return op.format(number(v))
}

func (op *Option) format(n int64) string {
	if op.Kind == Boolean {
		return []string{"no", "yes"}[n]
	}
	for _, s := range op.Symbols {
		if s.Value == n {
			return s.Name
		}
	}
	text := strconv.FormatInt(n, 10)
	if p := op.prefix(); p != '1' {
		text += string(p)
	}
	return text
}

// IsDefault reports whether s holds the default.
func (op *Option) IsDefault(s Set) bool {
	v := fieldByNumber(s, op.Field)
	if op.Kind == String {
		return v.IsZero()
	}
	return number(v) == op.Default
}

// ParseSize reads NUMBER[K|M|G|s] in units of native ('1', 'k' or 's') and rounds
// up. A number without suffix is in native units already.
func ParseSize(text string, native byte) (int64, error) {
	digits, suffix := text, native
	if n := len(text); n > 1 {
		if c := text[n-1]; c < '0' || c > '9' {
			digits, suffix = text[:n-1], c
		}
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	unit, per := unitSize(suffix), unitSize(native)
	if err != nil || unit == 0 {
		return 0, fmt.Errorf("'%s' is not a number with an optional suffix K, M, G or s", text)
	}
	if n > (1<<62)/unit || n < -(1<<62)/unit {
		return 0, fmt.Errorf("'%s' is too big", text)
	}
	bytes := n * unit
	if bytes%per != 0 && bytes > 0 {
		return bytes/per + 1, nil
	}
	return bytes / per, nil
}

func unitSize(suffix byte) int64 {
	switch suffix {
	case '1':
		return 1
	case 's':
		return 512
	case 'k', 'K':
		return 1 << 10
	case 'm', 'M':
		return 1 << 20
	case 'g', 'G':
		return 1 << 30
	}
	return 0
}

// fieldByNumber panics if s has no field num: the tables disagree.
func fieldByNumber(s Set, num uint16) reflect.Value {
	v := structOf(s)
	f := findField(fieldsOf(v.Type()), num)
	if f == nil {
		panic(fmt.Sprintf("genl: %v has no field %d", s.nest(), num))
	}
	return v.Field(f.index)
}

func setNumber(v reflect.Value, n int64) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(n != 0)
	case reflect.Int32:
		v.SetInt(n)
	default:
		v.SetUint(uint64(n))
	}
}

func number(v reflect.Value) int64 {
	switch v.Kind() {
	case reflect.Bool:
		return int64(flagByte(v.Bool()))
	case reflect.Int32:
		return v.Int()
	default:
		return int64(v.Uint())
	}
}
