package replica

import (
	"bytes"
	"net"
	"testing"
	"time"
)

// tape is a connection that reads what was written to it.
type tape struct {
	net.Conn
	b bytes.Buffer
}

func (c *tape) Read(b []byte) (int, error)     { return c.b.Read(b) }
func (c *tape) Write(b []byte) (int, error)    { return c.b.Write(b) }
func (*tape) Close() error                     { return nil }
func (*tape) RemoteAddr() net.Addr             { return nil }
func (*tape) SetReadDeadline(time.Time) error  { return nil }
func (*tape) SetWriteDeadline(time.Time) error { return nil }

// FuzzFrame checks that a frame is accepted only as send writes it, and that an announced size alone takes little memory.
func FuzzFrame(f *testing.F) {
	f.Add([]byte("\x02\x00\x00\x00\x09\xe3\x06\x92\x83123456789"))
	f.Add([]byte("\x02\x00\x00\x00\x09\xe3\x06\x92\x83123456780"))
	f.Add([]byte("\x04\x0f\xff\xff\xff\x00\x00\x00\x00short"))
	f.Add([]byte("\x04\xff\xff\xff\xff\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		in, out := new(tape), new(tape)
		in.b.Write(b)
		kind, body, err := newConn(t.Context(), in).read(nil)
		if cap(body) > 16*pieceBytes+4*len(b) {
			t.Errorf("%d bytes of memory for %d of input", cap(body), len(b))
		}
		c := newConn(t.Context(), out)
		if err == nil && (c.send(kind, body) != nil || !bytes.HasPrefix(b, out.b.Bytes())) {
			t.Errorf("%x was read as %x", b, out.b.Bytes())
		}
		out.b.Reset()
		must(t, c.send(frameRecords, b))
		if kind, body, err = c.read(nil); err != nil || kind != frameRecords || !bytes.Equal(body, b) {
			t.Errorf("%x came back as %x of kind %d: %v", b, body, kind, err)
		}
	})
}
