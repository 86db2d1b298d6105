//go:build race

package raftfsm

func init() { underRaceDetector = true }
