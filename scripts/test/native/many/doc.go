// Package many measures what many resources cost a node. It runs two daemons on this machine, with small resources that
// are connected and idle. TestUpgrade measures how long an upgrade delays their I/O.
//
//	URBD_MANY=10,100,1000 go test -count=1 -v -timeout 0 ./scripts/test/native/many
package many
