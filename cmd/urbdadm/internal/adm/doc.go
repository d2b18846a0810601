// Package adm implements urbdadm.
//
//	arguments --parseArgs--> invocation --+
//	files --config.Load--> Resources -----+--> targets --> calls --> executor --> urbdsetup, urbdmeta
//
// A command becomes a list of calls of the lower tools. Simple commands run theirs target by target. up and adjust
// queue theirs in stages and run each stage over all resources, so that "up all" makes every resource before the first
// minor. A dry run prints the same calls instead, one per line, as "drbdadm -d" does.
//
//	the command line     app.go, getopt.go, arguments.go, words.go, target.go, unconfigured.go
//	the commands         commands.go; features.go and agent.go add the verbs of the features
//	help and advice      help.go, tasks.go, manual.go, nextstep.go, remarks.go
//	running calls        call.go, run.go, direct.go, series.go, sidebyside.go, secret.go, undo.go
//	simple commands      compose.go, show.go, outdate.go, verify.go, splitbrain.go, acceptdisk.go, acceptpeer.go,
//	                     metaupkeep.go, boot.go
//	up and adjust        stages.go, adjust.go, adjustnet.go, adjustrate.go, nodeid.go, formerpeers.go
//	their checks         plan.go, plandisks.go, planpeers.go
//	other safeguards     harm.go, promise.go, shrink.go, disksize.go
//	meta data            format.go, checksums.go
//	handlers             register.go, lasthandlers.go, nohandler.go
//	for health           drift.go
package adm
