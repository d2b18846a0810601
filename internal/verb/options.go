package verb

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// Given is an option on a command line.
type Given struct{ Name, Value string }

// Options are those of a command line, in its order.
type Options []Given

// All returns the values of an option that may be given more than once.
func (o Options) All(name string) (values []string) {
	for _, given := range o {
		if given.Name == name {
			values = append(values, given.Value)
		}
	}
	return values
}

// Has reports whether an option is given, and not as "no".
func (o Options) Has(name string) bool {
	values := o.All(name)
	return len(values) > 0 && values[0] != "no"
}

// First returns the first value of an option, or "".
func (o Options) First(name string) string { return append(o.All(name), "")[0] }

// Last returns the last value of an option, or "". That is the one which urbdsetup and urbdmeta take.
func (o Options) Last(name string) string {
	values := append([]string{""}, o.All(name)...)
	return values[len(values)-1]
}

// Modes are the options that choose what a verb does, each with the options that it takes beside. The mode "" is what
// the verb does without any of them.
type Modes map[string][]string

// Mode checks that the options fit together, and returns the one that chooses what is done.
func (o Options) Mode(modes Modes) (mode string, _ error) {
	for _, given := range o {
		if _, isMode := modes[given.Name]; isMode {
			mode = given.Name
		}
	}
	for _, given := range o {
		switch {
		case given.Name == mode || slices.Contains(modes[mode], given.Name):
		case mode == "":
			fitting := slices.DeleteFunc(slices.Sorted(maps.Keys(modes)), func(m string) bool { return !slices.Contains(modes[m], given.Name) })
			return "", fmt.Errorf("--%s needs --%s: add that, or leave it out", given.Name, fitting[0])
		default:
			return "", fmt.Errorf("--%s does not go with --%s: leave one of them out", given.Name, mode)
		}
	}
	return mode, nil
}

// NumberWithin reads the value of an option.
func NumberWithin(text string, least, most int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < least || n > most {
		return 0, fmt.Errorf("'%s' is out of range: write a number from %d to %d", text, least, most)
	}
	return n, nil
}
