// Package e2e tests frozen views on real daemons: that each is of one instant, and that none harms the volume.
package e2e
