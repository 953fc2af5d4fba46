// Package session connects a client to a file system, without a mount. Package fs puts the kernel in front of a session, and tests use one directly.
//
// A session has one import for the MGS, one for the MDT (mdt.go) and one for each OST (osts.go), and a client.Client on top of them. With write-back,
// a writeback.Cache stands in front of that client.
//
// Order of start: the configuration from the MGS, or the saved one; the MDT; the OSTs, in the background; the client. Order of Close: deferred changes
// and dirty data, the reports of closes, then the connections.
//
// Lock order: no mutex of this package is held across a request, or while another one is taken.
package session
