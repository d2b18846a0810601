// Package service is "urbdadm service" and "urbdadm move".
//
//	Set, SetMode, Remove, Show, Move --package remote--> Serve, one agent on each node
//
// The commands start and stop nothing of a service themselves. They write its file, or a move, and then wait until the
// promoters report the result. So a command that is interrupted leaves nothing half done, and can be repeated.
package service
