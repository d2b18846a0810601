// Package config reads DRBD's configuration language: text to tree to resources.
//
//	files --Load--> lexer --> parser --> Tree --Resolve--> []*Resource
//	                                      |                    |
//	                                      +--Dump--> text      +--Host(name)--> what one node does
//
// The Tree is what was written: sections in file order, every node with its position. Resources are what it means:
// options inherited from common to resource to volume or connection, volumes of every host, one connection per pair of
// hosts with an address at both ends. The same parser reads the output of "urbdsetup show", which is how adjust finds
// out what is running.
//
// Every option is one row of the table in control/internal/option, with its section, type, range, default, unit and the
// netlink attribute that carries it. The parser, Dump and the command lines of urbdsetup all read that table.
package config
