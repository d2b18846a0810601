package sim

import (
	"slices"
	"strings"
)

// Shrink looks for a shorter run that fails in the same way as the full run of o. It leaves out looks, which are the
// steps of a run, in ever smaller chunks for as long as the failure stays of the same kind. It returns the options of
// the shortest run that it found, in which Steps and Mute say which steps are left, and that run's failure. The
// failure is nil if the run of o passes. If tell is not nil, it is called after each reduction with the number of
// steps left.
func Shrink(o Options, tell func(left int)) (Options, *Failure) {
	l := RunPair(o)
	if l.Fail == nil || !o.full() {
		return o, l.Fail
	}
	o.Steps = l.Steps
	fails := func(mute []int) *Failure {
		try := o
		try.Mute = mute
		if f := RunPair(try).Fail; f != nil && f.kind() == l.Fail.kind() {
			return f
		}
		return nil
	}
	for chunk := o.Steps; chunk > 0; {
		progress := false
		for from := 1; from <= o.Steps; from += chunk {
			mute := withRange(o.Mute, from, min(from+chunk-1, o.Steps))
			if len(mute) == len(o.Mute) {
				continue
			}
			if f := fails(mute); f != nil {
				o.Mute, l.Fail, progress = mute, f, true
				if tell != nil {
					tell(o.Steps - len(mute))
				}
			}
		}
		if chunk == 1 && progress {
			continue // Another pass may be able to leave out more steps.
		}
		chunk /= 2
	}
	return o, l.Fail
}

// withRange adds numbers to a sorted list.
func withRange(list []int, from, to int) []int {
	list = slices.Clone(list)
	for i := from; i <= to; i++ {
		list = append(list, i)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// kind returns the start of the failure's message without digits, so that similar failures compare equal.
func (f *Failure) kind() string {
	line, _, _ := strings.Cut(f.What, "\n")
	kind := strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, line)
	return kind[:min(len(kind), 24)]
}
