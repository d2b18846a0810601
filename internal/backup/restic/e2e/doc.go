// Package e2e tests backups in restic's repositories with real daemons, and with restic as the reference.
//
// testdata/empty is a repository with nothing in it, and testdata/0.6 is one that this release has filled. The password of both
// is open-sesame. Their key costs no time to derive, where one of restic's own making takes half a second in each run.
package e2e
