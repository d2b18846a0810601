package provision

var RequireEncryptionLines = []string{
	"# A peer that does not encrypt is turned away. Kernel DRBD needs this line removed.",
	"require-encryption yes;"}

const RedundancyLine = "quorum-minimum-redundancy majority;"

// These are the lines of the section "options" for two nodes, and for more.
var (
	PairOptions = []string{
		"# Two nodes cannot have quorum, so an administrator chooses the Primary.",
		"auto-promote no;"}
	ClusterOptions = []string{
		"# Only a node that reaches most of the nodes may write. On the others, I/O waits.",
		"quorum majority;",
		"on-no-quorum suspend-io;"}
)

const WrittenByInit = "# Written by urbdadm init."
