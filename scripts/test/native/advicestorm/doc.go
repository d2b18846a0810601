// Package advicestorm checks that "urbdadm health", "may-stop" and the messages tell the truth, on whole machines with
// systemd.
//
//	make long JOB=advice-storm SECONDS=1200 SEED=7
//
// Two servers have a service, a repeated backup and messages. Their third vote is a witness for half of the time, and a
// tie-breaker for the other half. In a round either two of the three machines are lost for good, or faults are injected
// that stop nothing. The test then causes each loss that health or may-stop calls harmless. At the end of a round, a
// simulated operator who reads only health has to repair the cluster.
//
//	site_test.go      the machines
//	rounds_test.go    the rounds, and the losses that were called harmless
//	faults_test.go    what breaks, and the messages that each fault explains
//	operator_test.go  the operator
//	clerk_test.go     the service, and its clients
//	ledger_test.go    the checker of reads and writes
//	inbox_test.go     the SMTP listener and the HTTP server
//	news_test.go      the checker of the messages
//
// A round fails in these cases:
//
//   - The service or a restored backup lacks an answered write, or a service writes after its successor has written.
//   - The service does not go on after a loss that was called harmless, or beside a single hidden fault.
//   - health does not name a fault, or its advice does not lead to OK on all nodes, or apply interrupts the service.
//   - A fault or a move is not reported, by mail and to the URL. The same holds for the end of a reported fault.
//   - A message has no cause, or repeats one that its sender could have known of.
package advicestorm
