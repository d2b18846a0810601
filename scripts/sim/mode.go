package main

// mode is something else than living seeds: it runs where its flag asks for it.
type mode struct {
	wanted func() bool
	run    func() (exit int)
}

// modes are added to by init functions.
var modes []mode
