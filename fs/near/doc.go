// Package near lets an OST hand open object files to the clients of its own host, so that they read from one page cache: no bytes go over
// the network. The client verifies them against the OST's checksums. (HDFS calls this short-circuit reads.)
//
// Words:
//
//   - near: on one host, in one network namespace.
//   - guest: a client that the OST has admitted. Pass: what it has to show; the answer to CONNECT carries it.
//   - hand out: to give a guest an object's file, open for reading only.
//   - piece: 8 MiB of an object, aligned.
//
// The connection is a socket of type SOCK_SEQPACKET with an abstract name (unix(7)); both ends must be root or the same user. Messages, in the
// machine's order, told apart by their length:
//
//	client   0 16  ticket, the second half of the pass         first of all
//	client   0  4  group of an object,  4  4  0,  8  8  id     answered by one byte: 0 and the file (SCM_RIGHTS), or 1
//	client   the same,  16  8  number of a piece               answered by 0 and the piece's Sums, or by 1
//	client   0  8  bytes read since the last such message      not answered
//
// Invariant: a guest whose connection is alive has not been evicted: the OST shuts it down before the guest's locks go to others. So bytes that
// were read under a lock are right when the connection is alive after the read.
//
// Invariant: a guest never decides that bytes are damaged. What does not match its sums it reads from the OST.
//
// Lock order: Server.mu and Client.mu stand alone.
package near
