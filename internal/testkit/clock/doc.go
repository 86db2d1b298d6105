// Package clock puts the clocks of a running Go program ahead, without touching the machine's. It works on linux/amd64.
//
// The runtime reads the time through a pointer to the vDSO's clock_gettime. Follow points that at a function which adds
// the seconds in a shared file. Unlike a patch of the runtime, this does not compile every package again.
package clock
