package redundancy

import "slices"

// Usable is how many bytes of files fit with so many copies, each in another failure domain. available has the free bytes of each
// domain. A domain that is larger than the others can match has space that such files cannot use.
func Usable(available []uint64, copies int) uint64 {
	largestLast := slices.Sorted(slices.Values(available))
	var sum uint64
	for _, bytes := range largestLast {
		sum += bytes
	}
	left := uint64(max(min(copies, len(available)), 1)) // With too few domains, files get fewer copies.
	for _, largest := range slices.Backward(largestLast) {
		if largest <= sum/left {
			break
		}
		sum -= largest // It takes one copy of everything.
		left--
	}
	return sum / left
}

// UsableByDefault is how many bytes of new files fit. coded says that they count as coded, because the domains can carry the default code.
// That holds for large files: the first bytes of each stay mirrored.
func (s *Status) UsableByDefault(available []uint64) (bytes uint64, coded bool) {
	shards := s.Coding.DefaultDomains
	data := shards - (s.Coding.DefaultMirrors - 1)
	if s.Coding.Default == "" || len(available) < shards || data < 1 {
		return Usable(available, s.NewCopies()), false
	}
	return Usable(available, shards) * uint64(data), true
}
