// Package testsupport groups the helpers that the tests of several subsystems share, and the tests of
// the project's conventions.
package testsupport
