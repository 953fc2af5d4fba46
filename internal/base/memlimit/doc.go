// Package memlimit tells how much memory this process may use: the machine's, or less in a container or under systemd's MemoryMax=.
package memlimit
