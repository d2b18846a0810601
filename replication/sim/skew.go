package sim

// This file gives each cluster run its own mix of troubles. Some defects show only if the same rare trouble happens
// several times in a row, or if a common trouble is absent, and an even mix seldom does that. The method is known as
// swarm testing.

// mix says what a run draws its troubles from, and the pauses after them.
type mix struct {
	troubles []int   // These are indexes of the table troubles. A frequent trouble is listed several times.
	pauses   []int64 // The pauses are in nanoseconds.
}

// evenMix has each trouble once.
func evenMix() mix {
	m := mix{pauses: []int64{1e5, 1e6, 20e6, 300e6, 1e9, 3e9, 15e9}}
	for i := range troubles {
		m.troubles = append(m.troubles, i)
	}
	return m
}

// skewedMix leaves out about half of the troubles, and makes a few of the others frequent. It may also leave out
// the longer pauses, so that more troubles overlap.
func skewedMix(seed uint64) mix {
	dice, even := &Rand{seed ^ 0x5ce3}, evenMix()
	m := mix{pauses: even.pauses[:3+dice.Intn(len(even.pauses)-2)]}
	for i, t := range troubles {
		weight := []int{0, 0, 0, 0, 1, 1, 1, 8}[dice.Intn(8)]
		if t.name == "all repaired" {
			weight++ // Without this trouble, a cluster would stay broken for most of its run.
		}
		for range weight {
			m.troubles = append(m.troubles, i)
		}
	}
	return m
}
