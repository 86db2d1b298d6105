// Package codec encodes commands as entries of the log, and State as checkpoints.
//
// The numbers of commands and tables never change, because they are stored on disk. The comment of package raftfsm
// describes both formats. Decoding a newer version, an unknown number or an unknown field returns a *MustUpgradeError.
package codec
