// Package confedit changes the hosts and disks of a resource in the text of its configuration, and leaves all other
// bytes as the user wrote them.
//
// The edits work on an outline of statements, which knows nothing of their meaning. Package config then parses the
// result, which must define the wanted hosts and be unchanged in everything else. Otherwise the edit is refused.
package confedit
