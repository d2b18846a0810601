// Package digest computes the checksums that travel beside data: those of data-integrity-alg, verify-alg and csums-alg.
//
//	"crc32c", "sha256", … ──► New ──► Digest.Sum(dst, payload)   sender
//	                                  Digest.Matches(sum, payload) receiver
//
// Algorithms have the names of the Linux crypto API, and yield the same bytes. The package has the CRCs, and those
// unkeyed hashes that the standard library computes.
package digest
