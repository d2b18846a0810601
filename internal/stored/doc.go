// Package stored reads and writes the files that urbd keeps, and trusts none of them blindly.
//
// Each sort of file has a Kind. A file is refused with an *Error if it is no regular file, is larger than its Kind allows,
// has a wrong checksum, or has a key that this release does not know. A key that differs only in case, or stands twice,
// counts as unknown. So no program acts on a part of a file, or drops the rest when it writes the file again.
//
// The checksum is the CRC-32 of the file as it would be without it. It stands where 0.4 passes over it:
//
//	a struct            {"checksum":"0a1b2c3d", ...     as the first key
//	a list or a map     a last line of 32 blanks        a space is the bit 0, and a tab is 1
//	lines of text       checksum:<tab>0a1b2c3d          as the last line
//
// The checksum covers the values of a JSON file and not their layout. A file that a tool such as jq has indented or sorted
// anew opens, because the reader lays it out as urbd does before it compares the checksum.
//
// 0.4 writes no checksum, also when it replaces a file that had one, and such a file opens. Damage does not turn a file
// into one of those: what is left of the checksum is then an unknown key, or stands behind the end of the value.
//
// The engine's request journal is shared memory, and has its own checksums.
// The files that users write, such as /etc/urbd-nbd.conf, have their own grammars, and use only ReadBytes. Votes and saved
// blocks have binary formats with their own checksums, and use only Open and Refuse.
package stored
