// Package e2e tests on real daemons how disks get, keep and give up their checksums.
package e2e
