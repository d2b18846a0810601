// Package manual makes a man page and shell completions from one description of a program. The programs fill that
// description from the tables by which they parse their command lines.
//
//	PROGRAM help --man      -> Serve -> Page.Write -> man
//	PROGRAM help --complete -> Serve -> Program.Complete -> bash's complete -C, see the Makefile
package manual
