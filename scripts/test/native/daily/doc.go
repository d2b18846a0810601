// Package daily tests an administrator's daily work on real daemons: commands that are refused, commands that are
// repeated, and changes of nodes and disks under load.
package daily
