package history

import (
	"bufio"
	"compress/flate"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"strings"

	"github.com/strakefs/strake/internal/base/atomicfile"
)

const magic = "strakeH1"

// fileMax bounds what is read: all series with the longest names, unpacked.
const fileMax = SeriesMax * (4*(360+720+672) + 2*nameMax + 8)

// Open reads the history kept at path; one that is not there, damaged or of another version is empty, and then err says why, but for one that
// is not there.
func Open(path string) (*History, error) {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return New(), nil
	}
	if err != nil {
		return New(), fmt.Errorf("history: %w", err)
	}
	defer f.Close()
	h, err := read(f)
	if err != nil {
		return New(), fmt.Errorf("history: %s: %w", path, err)
	}
	return h, nil
}

// summed reads and adds up what was read.
type summed struct {
	r   io.Reader
	sum hash.Hash32
}

func (s *summed) Read(b []byte) (int, error) {
	n, err := io.ReadFull(s.r, b)
	s.sum.Write(b[:n])
	return n, err
}

func read(f io.Reader) (*History, error) {
	head := make([]byte, len(magic))
	if _, err := io.ReadFull(f, head); err != nil || string(head) != magic {
		return nil, errors.New("no history of this version")
	}
	in := bufio.NewReader(io.LimitReader(flate.NewReader(f), fileMax+1024))
	r := &summed{r: in, sum: crc32.New(crc32.MakeTable(crc32.Castagnoli))}
	h := New()
	var count uint32
	if err := errors.Join(binary.Read(r, binary.LittleEndian, &h.open), binary.Read(r, binary.LittleEndian, &count)); err != nil {
		return nil, err
	}
	if count > SeriesMax {
		return nil, fmt.Errorf("%d series, at most %d", count, SeriesMax)
	}
	for _, slot := range h.open {
		if slot < 0 {
			return nil, fmt.Errorf("slot %d", slot)
		}
	}
	for range count {
		var size uint16
		if err := binary.Read(r, binary.LittleEndian, &size); err != nil {
			return nil, err
		}
		text := make([]byte, size)
		if _, err := r.Read(text); err != nil {
			return nil, err
		}
		of, key, ok := strings.Cut(string(text), "\x00")
		if !ok || len(of) > nameMax || len(key) > nameMax {
			return nil, fmt.Errorf("a series named %q", text[:min(len(text), nameMax)])
		}
		s := newSeries()
		for i := range s.rings {
			if err := binary.Read(r, binary.LittleEndian, s.rings[i]); err != nil {
				return nil, err
			}
		}
		h.series[name{of, key}] = s
	}
	want := r.sum.Sum32()
	var sum uint32
	if err := binary.Read(in, binary.LittleEndian, &sum); err != nil {
		return nil, err
	}
	if sum != want {
		return nil, fmt.Errorf("checksum %08x, want %08x", sum, want)
	}
	return h, nil
}

// Save replaces the file at path: a crash leaves the old one or the new one. Calls for one path must not overlap.
func (h *History) Save(path string) error {
	if err := atomicfile.Replace(path, func(f *os.File) error { return h.write(f) }); err != nil {
		return fmt.Errorf("history: %w", err)
	}
	return nil
}

func (h *History) write(f io.Writer) error {
	out := bufio.NewWriter(f)
	if _, err := out.WriteString(magic); err != nil {
		return err
	}
	packed, err := flate.NewWriter(out, flate.BestSpeed)
	if err != nil {
		return err
	}
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	w := io.MultiWriter(packed, sum)
	if _, err := w.Write(h.encode()); err != nil {
		return err
	}
	if err := binary.Write(packed, binary.LittleEndian, sum.Sum32()); err != nil {
		return err
	}
	return errors.Join(packed.Close(), out.Flush())
}

// encode is the file behind its first bytes, without the checksum.
func (h *History) encode() []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	b := make([]byte, 0, 64+len(h.series)*8000)
	for _, slot := range h.open {
		b = binary.LittleEndian.AppendUint64(b, uint64(slot))
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(len(h.series)))
	for n, s := range h.series {
		text := n.of + "\x00" + n.key
		b = binary.LittleEndian.AppendUint16(b, uint16(len(text)))
		b = append(b, text...)
		for _, ring := range s.rings {
			// Memory takes whatever is appended.
			b, _ = binary.Append(b, binary.LittleEndian, ring)
		}
	}
	return b
}
