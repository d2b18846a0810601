// Package alerts decides which findings lead to which messages at which time. It has no clock and no I/O.
//
// Each node keeps a Ledger for each way of sending. Once in each period it does this:
//
//	Observe(what health sees) --> NeedsPeers? --> Hear(the ledgers of the other nodes) --> Due --> send --> Sent or Failed
//
// There is no queue of messages. The ledger knows what is wrong and what the administrator was told last, and a message is
// the difference. So a message that has failed is tried again with all that has happened since, and an outage of any length
// needs one entry for each topic.
//
// These are the rules:
//
//  1. A finding is news when a second look has seen it. The same holds when it becomes critical.
//  2. A finding has ended when it has been away for the calm. The calm grows with each relapse, so a flapping link is told
//     as one long trouble.
//  3. A finding that lasts is told again after a day.
//  4. A node drops news only if the ledger of another node shows that it was delivered. A node that does not answer proves
//     nothing. So a fault can cause a second message, and cannot cause silence.
//  5. Of the nodes that have the same news, the one with the first name sends it. The others wait for a limited time.
//  6. An end is not told while another node that answers still has the finding. If a node could not answer, it finds
//     that end later, and tells of the finding anew.
package alerts
