package raftlog

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"google.golang.org/protobuf/proto"
)

const (
	saltBytes   = 8
	frameFixed  = 16
	recordFixed = 9
)

// Kinds of records.
const (
	recordEntry byte = iota + 1
	recordHardState
	recordCheckpoint
	recordPrevious
	recordReset
	recordNote
)

type salt [saltBytes]byte

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// frameSum covers the salt too: a reader learns that from the first frame, and with a wrong one would take all others for a torn tail.
func frameSum(frame []byte) uint32 {
	return crc32.Update(checksum(frame[:saltBytes]), crc32.MakeTable(crc32.Castagnoli), frame[12:])
}

// beginFrame starts a frame in b's memory.
func beginFrame(b []byte, s salt) []byte {
	return append(append(b[:0], s[:]...), make([]byte, frameFixed-saltBytes)...)
}

func endFrame(b []byte) []byte {
	binary.BigEndian.PutUint32(b[12:], uint32(len(b)-frameFixed))
	binary.BigEndian.PutUint32(b[8:], frameSum(b))
	return b
}

// parseFrame returns the records of the frame that b begins with.
func parseFrame(b []byte, s salt) (records []byte, ok bool) {
	if len(b) < frameFixed || salt(b) != s {
		return nil, false
	}
	end := frameFixed + int(binary.BigEndian.Uint32(b[12:]))
	if end > len(b) || frameSum(b[:end]) != binary.BigEndian.Uint32(b[8:]) {
		return nil, false
	}
	return b[frameFixed:end], true
}

// hasLaterFrame reports whether a frame or a seal begins anywhere in b but at its start.
func hasLaterFrame(b []byte, s salt) bool {
	for len(b) > 0 {
		i := bytes.Index(b[1:], s[:])
		if i < 0 {
			break
		}
		b = b[1+i:]
		if _, ok := parseFrame(b, s); ok {
			return true
		}
	}
	return false
}

func appendRecord(b []byte, kind byte, m proto.Message) []byte {
	at := len(b)
	b, err := proto.MarshalOptions{}.MarshalAppend(append(b, make([]byte, recordFixed)...), m)
	if err != nil {
		panic(err) // The messages of raftpb have only numbers and bytes.
	}
	body := b[at+recordFixed:]
	b[at] = kind
	binary.BigEndian.PutUint32(b[at+1:], uint32(len(body)))
	binary.BigEndian.PutUint32(b[at+5:], checksum(body))
	return b
}

// parseRecord reads the record that b begins with.
func parseRecord(b []byte) (kind byte, body []byte, ok bool) {
	if len(b) < recordFixed {
		return 0, nil, false
	}
	end := recordFixed + int(binary.BigEndian.Uint32(b[1:]))
	if end > len(b) || checksum(b[recordFixed:end]) != binary.BigEndian.Uint32(b[5:]) {
		return 0, nil, false
	}
	return b[0], b[recordFixed:end], true
}
