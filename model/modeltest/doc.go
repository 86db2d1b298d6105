// Package modeltest simulates a cluster for tests of the pure core. It has no machines, only a State to which commands are applied.
package modeltest
