package option

import (
	"strconv"
	"strings"
)

// Range says what o may be.
func (o *Option) Range() string {
	numbers := o.quantity(o.Min) + " to " + o.quantity(o.Max)
	if o.Name == "discard-granularity" { // the rest means: not set
		numbers = "0 to 128M"
	}
	if unit := [...]string{o.Counts, "K", "sectors"}[o.Unit]; unit != "" {
		numbers += " (" + unit + ")"
	}
	switch o.Type {
	case TypeNumber:
		return numbers
	case TypeSymbolic:
		return strings.Join(o.Values, ", ") + ", " + numbers
	case TypeMinor:
		return "a resource or volume"
	case TypeString:
		return "text"
	}
	return strings.Join(o.Values, ", ")
}

// Initial says what o is where nothing is written.
func (o *Option) Initial() string {
	n, err := strconv.ParseInt(o.Default, 10, 64)
	switch {
	case o.Name == "discard-granularity":
		return "as the disk"
	case o.Type == TypeMinor, o.UnsetDiffers:
		return ""
	case err != nil:
		return o.Default
	}
	return o.quantity(n)
}

// quantity writes n as it can be written in a file, in the largest unit that fits.
func (o *Option) quantity(n int64) string {
	if !strings.HasPrefix(o.Counts, "bytes") || n == 0 {
		return strconv.FormatInt(n, 10)
	}
	n *= int64(o.Unit.bytes())
	suffixes := []string{"", "K", "M", "G", "T"}
	i := 0
	for n%1024 == 0 && i < len(suffixes)-1 {
		n, i = n/1024, i+1
	}
	return strconv.FormatInt(n, 10) + suffixes[i]
}
