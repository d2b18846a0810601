// Package standing has what the nodes of a cluster tell each other of a volume, and what each
// concludes from it: who has the same data, and who gets them from whom.
//
// DRBD's generations order data that differ in writes which were answered. Within one generation
// disks can still differ, by the writes that were under way when their Primary went; a Stamp names
// those, too. Generations and stamps together are one order, so resyncs can't go round in circles,
// and bits are dropped only toward a disk that is known to be equal.
package standing
