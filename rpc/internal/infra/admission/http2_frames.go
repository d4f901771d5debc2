package admission

import "encoding/binary"

// The parts of HTTP/2 that the scanner needs (RFC 9113, sections 3.4, 4.1 and 6).
const (
	http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	frameHeader  = 9

	frameData    = 0x0
	frameHeaders = 0x1
	frameReset   = 0x3

	flagEndStream = 0x1
	flagPadded    = 0x8
)

// frame is a parsed frame header.
type frame struct {
	kind, flags byte
	stream      uint32
}

// endsStream reports whether the frame ends its stream, in this direction or in both. last is true once the frame is
// complete.
func (f *frame) endsStream(last bool) bool {
	hasEndFlag := f.flags&flagEndStream != 0 && (f.kind == frameData || f.kind == frameHeaders)
	return last && (f.kind == frameReset || hasEndFlag)
}

// A frameScanner splits one direction of a connection into frames. Whatever the input, it keeps only its position in
// the current frame.
type frameScanner struct {
	// skip is the number of bytes before the first frame.
	skip   int
	header [frameHeader]byte
	have   int
	frame
	// data and padding are the payload bytes still expected. padded is true until the pad length of a padded frame is
	// read.
	data, padding int
	padded        bool
}

// scan calls visit with the data of each frame in b, in as many pieces as it arrives in. The data is empty for frames
// other than DATA. last is true for the last piece of a frame.
func (s *frameScanner) scan(b []byte, visit func(f *frame, data []byte, last bool)) {
	n := min(s.skip, len(b))
	s.skip -= n
	b = b[n:]
	for len(b) > 0 {
		if s.have < frameHeader {
			n := copy(s.header[s.have:], b)
			b = b[n:]
			s.have += n
			if s.have < frameHeader {
				return
			}
			s.parseHeader()
		} else if s.padded {
			s.padding = min(int(b[0]), s.data-1)
			s.data -= 1 + s.padding
			s.padded = false
			b = b[1:]
		}
		b = s.payload(b, visit)
	}
}

// parseHeader parses the completed frame header.
func (s *frameScanner) parseHeader() {
	s.data = int(s.header[0])<<16 | int(s.header[1])<<8 | int(s.header[2])
	s.padding = 0
	s.frame = frame{s.header[3], s.header[4], binary.BigEndian.Uint32(s.header[5:]) &^ (1 << 31)}
	s.padded = s.kind == frameData && s.flags&flagPadded != 0 && s.data > 0
}

// payload visits the part of the payload that is in b and returns the rest of b.
func (s *frameScanner) payload(b []byte, visit func(f *frame, data []byte, last bool)) []byte {
	if s.padded {
		return b
	}
	n := min(s.data, len(b))
	data := b[:n]
	s.data -= n
	b = b[n:]
	n = min(s.padding, len(b))
	s.padding -= n
	b = b[n:]
	last := s.data == 0 && s.padding == 0
	if last {
		s.have = 0
	}
	if s.kind != frameData {
		data = nil
	}
	visit(&s.frame, data, last)
	return b
}
