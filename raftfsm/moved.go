package raftfsm

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
	"github.com/isonomia-mesh/isonomia/raftfsm/voting"
)

// Aliases for the types that release 1ccab31 exported from this package.
//
// Deprecated: Use the types that they refer to.
type (
	MustUpgradeError = codec.MustUpgradeError
	Act              = voting.Act
	Action           = voting.Action
	ServerInfo       = voting.ServerInfo
)

// Aliases for the constants that release 1ccab31 exported from this package.
//
// Deprecated: Use the constants that they refer to.
const (
	CheckpointVersion = codec.CheckpointVersion
	EntryVersion      = codec.EntryVersion
	MaxCommands       = codec.MaxCommands
	MaxEntryBytes     = codec.MaxEntryBytes
	ActAdd            = voting.ActAdd
	ActDemote         = voting.ActDemote
	ActPromote        = voting.ActPromote
	ActRemove         = voting.ActRemove
	ActTransfer       = voting.ActTransfer
	Standbys          = voting.Standbys
)

// Aliases for the functions and variables that release 1ccab31 exported from this package.
//
// Deprecated: Use the names that they refer to.
var (
	DecodeCommands = codec.DecodeCommands
	Digest         = codec.Digest
	EncodeCommands = codec.EncodeCommands
	ErrTooLarge    = codec.ErrTooLarge
	Group          = codec.Group
	ReadState      = codec.ReadState
	WriteState     = codec.WriteState
	Apply          = state.Apply
	Shape          = voting.Shape
	Voters         = voting.Voters
)
