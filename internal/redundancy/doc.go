// Package redundancy is what lctl, doctor and the dashboard are told about the copies of file data. It is plain data, and pure functions of it.
package redundancy
