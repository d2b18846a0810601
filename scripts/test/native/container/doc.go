// Package container tests real daemons and tools that run in different namespaces, as they do in containers. Tests that
// need ublk or a container runtime are in the guests' group Container.
package container
