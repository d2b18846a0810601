// Package many measures what a node with many resources costs: two daemons on this machine
// with small ones, which are connected and do nothing. TestUpgrade measures for how long an upgrade holds their I/O.
//
//	URBD_MANY=10,100,1000 go test -count=1 -v -timeout 0 ./scripts/test/native/many
package many
