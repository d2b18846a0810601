package uring

import "fmt"

// Kind names one attached Handler of a Ring. Kind 0 is nobody: its completions
// are dropped and counted, which suits a Cancel whose outcome does not matter.
type Kind uint8

// Token is what a submission carries as user_data and its completion brings back: kind(8)<<56 | op(8)<<48 | gen(16)<<32
// | index(32). Only the kind means something to the Ring. Op, generation and index belong to the handler. The
// generation lets a handler recognise a late completion for an object that has been replaced.
type Token uint64

// MakeToken packs the four parts.
func MakeToken(kind Kind, op uint8, gen uint16, index uint32) Token {
	return Token(kind)<<56 | Token(op)<<48 | Token(gen)<<32 | Token(index)
}

// Kind returns the handler that the completion goes to.
func (t Token) Kind() Kind { return Kind(t >> 56) }

// Op returns the handler's own operation code.
func (t Token) Op() uint8 { return uint8(t >> 48) }

// Gen returns the handler's own generation.
func (t Token) Gen() uint16 { return uint16(t >> 32) }

// Index returns the handler's own index.
func (t Token) Index() uint32 { return uint32(t) }

func (t Token) String() string {
	return fmt.Sprintf("kind %d op %d gen %d index %d", t.Kind(), t.Op(), t.Gen(), t.Index())
}
