// Package alerts decides which findings lead to which messages, and when. It has no clock and does no I/O.
//
// Each node keeps a Ledger for each channel (mail, URL or program). Once per period it does this:
//
//	Observe(a poll of health) --> NeedsPeers? --> MergePeers(their ledgers) --> Due --> send --> Sent or Failed
//
// There is no queue of messages. The ledger records what is wrong and what the administrator was last told, and a
// message is the difference between the two. So the retry of a failed message includes all that has happened since, and
// an outage of any length needs only one entry per topic.
//
// These are the rules:
//
//  1. A finding is reported when a second poll has confirmed it. The same holds when it becomes critical.
//  2. A finding has ended when it has been absent for the clear delay. That delay grows with each relapse, so a flapping
//     link is reported as one long episode.
//  3. A finding that lasts is reported again after a day.
//  4. A node drops a pending alert only if another node's ledger shows that it was delivered. A node that does not answer
//     proves nothing. So a fault can cause a duplicate message, but never silence.
//  5. Of the nodes with the same pending alert, the one whose name sorts first sends it. The others wait for a limited time.
//  6. The end of a finding is not reported while another reachable node still has the finding. A node that was
//     unreachable sees that end later, and reports the finding again.
package alerts
