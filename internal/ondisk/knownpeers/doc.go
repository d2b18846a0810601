// Package knownpeers keeps the key of this node, and the keys by which a resource recognises its peers. Package tcp has
// the handshake that proves them.
//
// These are the rules:
//
//  1. A machine has one key for all its resources, so no rename and no destroy makes it a stranger.
//  2. A node shows a key only once that key will outlast a reboot. Otherwise its peers would refuse it afterwards.
//  3. A key is remembered for a node-id together with the name of its host. Another host with that node-id begins anew.
//  4. A folder that is full, read-only or slow keeps no connection from being made. What is in memory counts, and is
//     stored later. So is a file that is deleted or damaged while the daemon runs.
//  5. If the file of the peers is there and cannot be read, each peer is refused until an administrator accepts it.
package knownpeers
