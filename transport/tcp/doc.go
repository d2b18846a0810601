// Package tcp makes the connections that package transport then runs.
//
//	Connector.Dial ──► listen and connect, until there are two TCP connections
//	                   P_INITIAL_DATA, P_INITIAL_META say which is which (connect.go)
//	               ──► a TLS handshake on each, if there are certificates (tls.go)
//	               ──► P_CONNECTION_FEATURES both ways: level and features, and
//	                   between two of urbd P_HELLO: release and options (greeting.go)
//	               ──► a TLS handshake on each and both packets again, if both
//	                   encrypt without certificates (encryption.go)
//	               ──► otherwise P_AUTH_CHALLENGE, P_AUTH_RESPONSE both ways, if there is a secret
//	                   (handshake.go, challenges.go)
//	               ──► the key in an encrypted P_HELLO is remembered, or has to be the known one (identity.go)
//	               ──► Result: two descriptors, out of Go's poller, nothing read ahead
//
// Both nodes do the same at the same time, so their connects may cross. The rules that resolve this are those of DRBD
// 8.4 (conn_connect).
//
//	params.go, errors.go    the API
//	listener.go, waiter.go  one listener for each local address, shared by all Dials that wait there
//	port.go                 keeps the port bound while a connection is up
//	paths.go                of several paths, the first that answers carries both streams
//	balance.go              load-balance-paths: further paths join a connection that is up
//	shared.go               peers at one address are told apart by node-id
//	caller.go               a peer behind address translation may call from anywhere, if it proves the secret
//	foreign.go              another protocol, that of the witness, at the same port
//	dismiss.go              a handshake that tells a node of its removal
//	socket.go               socket options, and reads with a deadline
//
// Everything here runs in ordinary goroutines: one per listener, one per connect, and the caller's own per Dial.
package tcp
