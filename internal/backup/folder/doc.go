// Package folder keeps the states of a resource in a folder. docs/internals/backup.md has the format.
//
//	2027-01-04T211500Z-17/volume0.qcow2      2027-01-05T211500Z-18/volume0.qcow2      heads, which are empty
//	          |                                        |
//	layers/17-0.qcow2  <----------------------  layers/18-0.qcow2                     the blocks
//
// A Writer adds a state, reads it back, and removes those that nobody needs. A Reader reads one state, also while a Writer is at
// work. Do has all that needs no volume: holds, the mark of a failed check, pruning alone, and the repair of the catalog.
//
// Four things hold at every moment, and so also after a kill or a power cut:
//
//  1. A state's folder has its name only while the state is durable.
//  2. The catalog lists only such states.
//  3. A layer that a state reads changes only in blocks which a layer above it hides from that state.
//  4. A whole state is removed only after what the next one adds to it has been read back.
package folder
