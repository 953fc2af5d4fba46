package kernelcache

// Feature is something that a mount uses of its kernel or its privileges, and can do without.
type Feature struct {
	// Name stands for the feature in the parameter llite.*.kernel_features.
	Name string
	// Needs is the first Linux release, or the privilege, that has the feature. Distributions add some to older releases.
	Needs string
	// Without says how a mount behaves that lacks the feature.
	Without string
}
