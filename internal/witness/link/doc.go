// Package link has the protocol between a witness and its servers, and the server's end of it.
//
//	                server                              witness
//	only if the witness has dialed    ◄── CallMagic
//	in clear        "urbdwit1", ID ──►
//	                                  ◄── one byte: whether it knows the site
//	                TLS 1.3, in which both prove that they have the link's Key (ktls.Derive)
//	frames          Hello ──►
//	                                  ◄── Welcome
//	                DRBD's two streams both ways, and a Resource whenever the server's has changed
//	                                  ◄── Status, whenever it has changed
//
// The server does not wait for that one byte, so setting up a link takes three round trips, including TCP's. Nothing
// depends on an address, and the ID holds only random numbers and a node-id.
//
// A Token belongs to a site, and each Key is derived from it. So the witness stores one secret for each site, and a
// server can neither register other resources nor read their links.
package link
