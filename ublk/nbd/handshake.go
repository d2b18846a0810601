package nbd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// agreed is the result of a handshake.
type agreed struct {
	structured bool // replies to reads are structured
	allocation bool // base:allocation was chosen
}

// offer is the exports among which a client chooses.
type offer interface {
	find(name string) *Export // It returns nil for a name that is not known.
	listed() []string
}

// errLeft ends a client that has only asked for information.
var errLeft = errors.New("the client left")

// handshake negotiates with a client. It blocks, so it has a goroutine of its own. After an error of a read it can be
// run again.
type handshake struct {
	c     io.ReadWriter
	offer offer
	admit func(name string) error // called when the client is to use an export
	got   agreed
	stage stage
	in    []byte // The bytes that have arrived of the client's next message.
	out   []byte
}

// stage says how far a handshake has come. It is passed to the next process, so its values must not change.
type stage uint8

const (
	agreedOn stage = iota // there is nothing to agree on any more
	greets                // the greeting is due
	greeted               // the client's flags are due
	zeroes                // its options are due
	bare                  // the same, for a client that has set NBD_FLAG_C_NO_ZEROES
)

// optionSize is the size of an option before its data.
const optionSize = 16

// have reads on until there are n bytes of the client's message.
func (h *handshake) have(n int) error {
	was := len(h.in)
	if n <= was {
		return nil
	}
	h.in = append(h.in, make([]byte, n-was)...)
	got, err := io.ReadFull(h.c, h.in[was:])
	h.in = h.in[:was+got]
	return err
}

// greeting is what a server says first: fixed newstyle, which all clients since
// 2013 speak.
func greeting() []byte {
	b := binary.BigEndian.AppendUint64(nil, magicServer)
	b = binary.BigEndian.AppendUint64(b, magicOption)
	return binary.BigEndian.AppendUint16(b, handFixedNewstyle|handNoZeroes)
}

func (h *handshake) run() error {
	for h.stage != agreedOn {
		var err error
		switch h.stage {
		case greets:
			_, err = h.c.Write(greeting())
			h.stage = greeted
		case greeted:
			err = h.flags()
		default:
			err = h.option()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// flags takes the client's answer to the greeting.
func (h *handshake) flags() error {
	if err := h.have(4); err != nil {
		return err
	}
	flags := binary.BigEndian.Uint32(h.in)
	if flags&handFixedNewstyle == 0 || flags&^(handFixedNewstyle|handNoZeroes) != 0 {
		return fmt.Errorf("the client's handshake flags are %#x: it doesn't speak fixed newstyle", flags)
	}
	h.in, h.stage = h.in[:0], zeroes
	if flags&handNoZeroes != 0 {
		h.stage = bare
	}
	return nil
}

// option takes the client's next option and answers it.
func (h *handshake) option() error {
	if err := h.have(optionSize); err != nil {
		return err
	}
	opt, n := option(binary.BigEndian.Uint32(h.in[8:])), binary.BigEndian.Uint32(h.in[12:])
	if binary.BigEndian.Uint64(h.in) != magicOption {
		return errors.New("what the client sends is no option")
	}
	if n > maxOption {
		return fmt.Errorf("option %d has %d bytes, more than %d", opt, n, maxOption)
	}
	if err := h.have(optionSize + int(n)); err != nil {
		return err
	}
	done, err := h.answer(opt, h.in[optionSize:], h.stage == bare)
	if errors.Is(err, os.ErrDeadlineExceeded) { // the option stays, for the next server
		return err
	}
	if _, werr := h.c.Write(h.out); err == nil {
		err = werr
	}
	h.in, h.out = h.in[:0], h.out[:0]
	if done {
		h.stage = agreedOn
	}
	return err
}

// answer puts the replies to an option into h.out. done: what follows are requests.
func (h *handshake) answer(opt option, data []byte, noZeroes bool) (done bool, err error) {
	switch opt {
	case optExportName:
		return h.exportName(string(data), noZeroes)
	case optGo, optInfo:
		return h.info(opt, data)
	case optList:
		h.list(data)
	case optStructured:
		if len(data) != 0 {
			h.refuse(opt, repInvalid, "this option has no data")
			return false, nil
		}
		h.got.structured = true
		h.reply(opt, repAck, nil)
	case optListMeta, optSetMeta:
		h.meta(opt, data)
	case optAbort:
		h.reply(opt, repAck, nil)
		return false, errLeft
	default:
		h.refuse(opt, repUnsupported, fmt.Sprintf("option %d is not supported", opt))
	}
	return false, nil
}

// reply appends one reply to h.out.
func (h *handshake) reply(opt option, kind uint32, data []byte) {
	b := binary.BigEndian.AppendUint64(h.out, magicReply)
	b = binary.BigEndian.AppendUint32(b, uint32(opt))
	b = binary.BigEndian.AppendUint32(b, kind)
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	h.out = append(b, data...)
}

func (h *handshake) refuse(opt option, kind uint32, why string) { h.reply(opt, kind, []byte(why)) }

// exportName handles NBD_OPT_EXPORT_NAME, the old way to choose an export. It can be refused only by closing the
// connection.
func (h *handshake) exportName(name string, noZeroes bool) (done bool, err error) {
	e := h.offer.find(name)
	if e == nil {
		return false, unknownName(name)
	}
	if err := h.admit(name); err != nil {
		return false, err
	}
	b := binary.BigEndian.AppendUint64(h.out, e.Size)
	b = binary.BigEndian.AppendUint16(b, e.flags(name, h.got.structured))
	if !noZeroes {
		b = append(b, make([]byte, 124)...)
	}
	h.out = b
	return true, nil
}

func unknownName(name string) error { return fmt.Errorf("no export is called %q here", name) }

// info handles NBD_OPT_INFO and NBD_OPT_GO, which have a name and a list of what the client wants to know.
func (h *handshake) info(opt option, data []byte) (done bool, err error) {
	name, rest, ok := cutString(data)
	if !ok || len(rest) < 2 || len(rest) != 2+2*int(binary.BigEndian.Uint16(rest)) {
		h.refuse(opt, repInvalid, "the option's length does not fit what it says")
		return false, nil
	}
	e := h.offer.find(name)
	if e == nil {
		h.refuse(opt, repUnknown, unknownName(name).Error())
		return false, nil
	}
	if opt == optGo {
		switch err := h.admit(name); {
		case errors.Is(err, errClosed):
			h.refuse(opt, repShutdown, err.Error())
			return false, err
		case errors.Is(err, os.ErrDeadlineExceeded): // The next server answers.
			return false, err
		case err != nil:
			// The client ends the handshake with NBD_OPT_ABORT. If we closed first, it would report
			// a broken pipe in place of the refusal.
			h.refuse(opt, repPolicy, err.Error())
			return false, nil
		}
	}
	b := binary.BigEndian.AppendUint16(nil, infoExport)
	b = binary.BigEndian.AppendUint64(b, e.Size)
	h.reply(opt, repInfo, binary.BigEndian.AppendUint16(b, e.flags(name, h.got.structured)))
	for rest = rest[2:]; len(rest) > 0; rest = rest[2:] {
		if binary.BigEndian.Uint16(rest) == infoName {
			h.reply(opt, repInfo, append(binary.BigEndian.AppendUint16(nil, infoName), name...))
		}
	}
	b = binary.BigEndian.AppendUint16(nil, infoBlockSize)
	b = binary.BigEndian.AppendUint32(b, e.Block)
	b = binary.BigEndian.AppendUint32(b, e.Preferred)
	h.reply(opt, repInfo, binary.BigEndian.AppendUint32(b, e.MaxIO))
	h.reply(opt, repAck, nil)
	return opt == optGo, nil
}

// list names the exports.
func (h *handshake) list(data []byte) {
	if len(data) != 0 {
		h.refuse(optList, repInvalid, "this option has no data")
		return
	}
	for _, name := range h.offer.listed() {
		h.reply(optList, repServer, append(binary.BigEndian.AppendUint32(nil, uint32(len(name))), name...))
	}
	h.reply(optList, repAck, nil)
}

// meta handles the options for contexts of block status. The only context is base:allocation.
func (h *handshake) meta(opt option, data []byte) {
	set := opt == optSetMeta
	if set {
		h.got.allocation = false
	}
	name, rest, ok := cutString(data)
	if !ok || len(rest) < 4 {
		h.refuse(opt, repInvalid, "the option's length does not fit what it says")
		return
	}
	switch {
	case !h.got.structured:
		h.refuse(opt, repInvalid, "structured replies have to be agreed on first")
		return
	case h.offer.find(name) == nil:
		h.refuse(opt, repUnknown, unknownName(name).Error())
		return
	}
	n, rest := binary.BigEndian.Uint32(rest), rest[4:]
	found := n == 0 && !set
	for range n {
		var query string
		if query, rest, ok = cutString(rest); !ok {
			h.refuse(opt, repInvalid, "the option's length does not fit what it says")
			return
		}
		found = found || query == metaAllocation || !set && query != "" && strings.HasSuffix(query, ":") && strings.HasPrefix(metaAllocation, query)
	}
	if found {
		id := uint32(0) // a list has no ids
		if set {
			id, h.got.allocation = metaAllocationID, true
		}
		h.reply(opt, repMeta, append(binary.BigEndian.AppendUint32(nil, id), metaAllocation...))
	}
	h.reply(opt, repAck, nil)
}

// cutString takes a string with its length from the front of b.
func cutString(b []byte) (s string, rest []byte, ok bool) {
	if len(b) < 4 {
		return "", nil, false
	}
	n := binary.BigEndian.Uint32(b)
	if n > maxName || int(n) > len(b)-4 {
		return "", nil, false
	}
	return string(b[4 : 4+n]), b[4+n:], true
}
