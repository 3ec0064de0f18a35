// Package version holds the variable that the linker sets.
package version

var gitVersion = "v0.0.0"

// String returns the version of this build.
func String() string { return gitVersion }
