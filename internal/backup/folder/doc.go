// Package folder keeps the states of a resource in a folder. docs/internals/backup.md has the format.
//
//	2027-01-04T211500Z-17/volume0.qcow2      2027-01-05T211500Z-18/volume0.qcow2      heads, which are empty
//	          |                                        |
//	layers/17-0.qcow2  <----------------------  layers/18-0.qcow2                     the blocks
//
// A Writer adds a state and removes those that are not kept. A Reader reads one state, also while a Writer is at work.
//
// Three things hold at every moment, and so also after a kill or a power cut:
//
//  1. A state's folder has its name only while the state is whole and durable.
//  2. The catalog lists only such states.
//  3. A layer that a state reads changes only in blocks which a layer above it hides from that state.
package folder
