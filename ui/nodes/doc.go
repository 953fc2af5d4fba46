// Package nodes is strake token, node, user, alert and maintenance, and how other tools get a certificate.
// All of it goes through the parameter socket of the process
// that hosts the MGS (home, in the words of package auth): who may use that socket could read the authority's key anyway.
//
// It has no state and no lock.
package nodes
