package uuid

// Decide is like Handshake, for a caller that has already compared the generations and the disk states by other
// rules. r is the result of that comparison.
func Decide(in *Input, r Result) Outcome {
	h := handshake{in: in, primary: in.Self.Primary && in.Demotion != DemotionDone}
	h.out = Outcome{Verdict: Verdict{Result: r}, Result: r}
	switch r { // Use the numbers that DRBD 8.4 gives to the same rules.
	case SplitBrainAuto:
		h.out.Verdict.Rule = 90
	case SplitBrainDisconnect:
		h.out.Verdict.Rule = 100
	}
	if !h.impossible() && h.solve() && !h.conflict() {
		h.finish()
	}
	return h.out
}
