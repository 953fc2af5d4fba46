package wire

// FeatureErasure: the client decodes layouts with an erasure code, and has a sealed component thawed before it writes there. The MDT serves
// MIRROR's THAW and CUT. An OST serves HEAL's COMBINE.
const FeatureErasure Features = 1 << 26

// CombineBytes is the most that one COMBINE computes. The OST keeps so much of each source in memory.
const CombineBytes = 1 << 20
