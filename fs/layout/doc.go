// Package layout maps a file's bytes to objects. It is pure: no I/O, no clock.
//
// Words (Lustre Operations Manual, "Managing File Layout (Striping) and Free Space"):
//
//   - stripe size: bytes that go to one object before the next takes over, a multiple of MinStripeSize.
//   - stripe count: number of objects the bytes go round.
//   - stripe: one object of the layout, on one OST.
//   - component: a range of the file's bytes with a pattern of its own; a plain layout has one, [0, EOF).
//   - template: a component without objects: a folder's default, or a wish given before creation.
//   - composite: a layout of several components. Those behind the first one get their objects when they are first written; until then they are not initialised,
//     and read as zeros.
//   - component on the MDT: the first one, whose bytes the MDT keeps with the inode. It has no objects, and counts as initialised.
//   - overstriped: a component that may have several stripes on one OST.
//   - mirror: one copy of each stripe of a component. copy: one object of a stripe. primary: the copy that is read, and wins, while copies may differ.
//   - code: a component's wish for erasure coding. set: up to K of its stripes, and their M parity objects. shard: one of these.
//   - sealed: of a component that must not be written. coded: sealed, with complete parity and one copy of each stripe. To thaw a component is to
//     give it its mirrors back, and to lift the seal.
//
// Invariant: a component with a code has M+1 mirrors, and never grows. Its bytes do not change while it is sealed.
//
// Invariant: every stripe's primary is in sync, and no two of its copies are on one OST.
//
// Invariant: components are sorted, touch each other without gap or overlap, and start at 0. The last one may end before the file can.
//
// Invariant: offsets in objects count from the file's start in every component, so a file's size is the largest that any object tells, whatever component it is of.
//
// Invariant: within a file an id names one component for ever.
//
// Invariant: a component that is initialised has exactly StripeCount stripes: at least one, but on the MDT none.
package layout
