package server

import "github.com/strakefs/strake/internal/redundancy"

// Redundancy is the state of all files' copies. It waits for nothing, and is zero unless HasMDT.
func (n *Node) Redundancy() redundancy.Status { return redundancy.Status{} }
