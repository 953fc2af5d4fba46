// Package account is the dashboard's accounts: who may log in, with which secret, and in which role. It is plain data and
// functions of it, and keeps no state.
//
// Words:
//
//   - book: all accounts of a file system. The MGS stores it as one document, so every replica has it.
//   - password: what a person types. token: what a program sends as "Authorization: Bearer".
//
// Invariant: an account holds hashes only. Neither a password nor a token can be read back.
package account
