// Package frozen tests frozen views on real daemons: that each is of one instant, and that none harms the volume.
package frozen
