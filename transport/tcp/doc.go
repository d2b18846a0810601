// Package tcp makes the connections that package transport then runs.
//
//	Connector.Dial ──► listen and connect, until there are two TCP connections
//	                   P_INITIAL_DATA, P_INITIAL_META say which is which
//	               ──► a TLS handshake on each, if there are certificates
//	               ──► P_CONNECTION_FEATURES both ways: level and features, and
//	                   between two of urbd P_HELLO: release and options (greeting.go)
//	               ──► a TLS handshake on each and both packets again, if both
//	                   encrypt without certificates (encryption.go)
//	               ──► otherwise P_AUTH_CHALLENGE, P_AUTH_RESPONSE both ways, if there is a secret
//	               ──► the key in an encrypted P_HELLO is remembered, or has to be the known one (identity.go)
//	               ──► Result: two descriptors, out of Go's poller, nothing read ahead
//
// Both nodes do the same at the same time, so their connects may cross; the
// rules that sort this out are those of DRBD 8.4 (conn_connect). A listener is
// open while somebody waits for a peer, and shared by all who wait at the same
// address; who may connect is decided by source address, or by node-id where that
// does not tell (shared.go). A peer behind address translation may call from anywhere,
// if it proves the secret (caller.go). Of several paths the first that answers carries both
// streams (paths.go). A node that was removed gets a handshake that says so (dismiss.go).
//
// Everything here runs in ordinary goroutines: one per listener, one per connect,
// and the caller's own per Dial.
package tcp
