// Package defects plants known mistakes into the core, to see whether the simulator
// finds them. The core's own files never name them: a build with an overlay
// (go build -overlay) reads planted copies in their place.
package defects
