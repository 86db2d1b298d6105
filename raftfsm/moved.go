package raftfsm

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
	"github.com/isonomia-mesh/isonomia/raftfsm/voting"
)

// Types of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
type (
	MustUpgradeError = codec.MustUpgradeError
	Act              = voting.Act
	Action           = voting.Action
	ServerInfo       = voting.ServerInfo
)

// Constants of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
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

// Functions and variables of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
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
