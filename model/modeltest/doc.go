// Package modeltest simulates a cluster for tests of the model packages. It runs no processes: it only applies commands to a State.
package modeltest
