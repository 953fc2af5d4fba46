// The JSON of the server (ui/dash). Bytes and milliseconds are plain numbers; a figure that
// was not measured is missing or null.

export type Tone = 'ok' | 'busy' | 'idle' | 'warn' | 'bad'

/** Whose an object is. `stale` and `ageMs` are there once that process has stopped reporting: what it said last is `ageMs` old. */
export interface Origin {
  node?: string
  stale?: boolean
  ageMs?: number
}

/** application/problem+json: every answer that is no 2xx. */
export interface Problem {
  type: string
  title: string
  status: number
  detail: string
  /** What to do about it. */
  remedy?: string
}

export interface Space {
  totalBytes: number
  freeBytes: number
  availBytes: number
}

export interface Inodes {
  total: number
  free: number
}

export interface Finding {
  tone: Tone
  subject: string
  title: string
  remedy: string
  /** The targets that this one cause affects. */
  targets?: { name: string; title: string }[]
  /** What follows from it for the files. */
  effects?: Finding[]
}

export interface Target {
  down?: boolean
  node?: string
  name: string
  kind: string
  index: number
  state: string
  tone: Tone
  reason?: string
  address?: string
  sinceMs?: number
  ageMs: number
  stale: boolean
  space?: Space
  inodes?: Inodes
  readPerSec?: number
  writePerSec?: number
}

export interface Node {
  down?: boolean
  node?: string
  host: string
  address?: string
  roles: string[]
  version?: string
  sinceMs?: number
  ageMs: number
  stale: boolean
}

export interface Health {
  tone: Tone
  title: string
  findings: Finding[]
}

export interface Overview {
  firstSteps?: FirstStep[]
  atMs: number
  fsname: string
  health: Health
  space?: Space
  files?: Inodes
  targets: Target[]
  nodes: Node[]
  /** Of the whole file system; missing until the first reports are there. */
  traffic?: Traffic
  operations?: Operation[]
  forecast?: Forecast
  /** The newest events, ten at most. */
  events?: FsEvent[]
  /** There if the MDT has replicas. */
  group?: Group
  redundancy?: Redundancy
  problem?: string
}

/** The MDT's group as the replica `seenBy` sees it. */
export interface Group {
  seenBy: string
  leader?: string
  serving: boolean
  voters: number
  votersUp: number
  replicas: Replica[]
  /** The last changes of leader, newest first. */
  elections: Election[]
  electionCount: number
}

export interface Replica extends Origin {
  address: string
  role: 'leader' | 'follower' | 'learner' | 'down'
  tone: Tone
  /** Committed log entries that it has not applied. */
  lag?: number
  copiedBytes?: number
  copyBytes?: number
  problem?: string
}

export interface Election {
  atMs: number
  leader: string
  cause: string
}

/** What the file system does now. */
export interface Traffic {
  readPerSec: number
  writePerSec: number
  opsPerSec: number
  clients: number
  recovering: number
  /** Requests that wait for a lock. */
  waiting: number
}

/** One kind of operation, over all targets of a kind and over the last interval. */
export interface Operation {
  role: 'MDT' | 'OST'
  op: string
  perSec: number
  p50Ns: number
  p99Ns: number
  maxNs: number
  /** The target with the greatest p99. */
  slowest?: string
}

/** When the space is used up if it goes on as in the history; missing while it does not grow. */
export interface Forecast {
  bytesPerDay: number
  fullAtMs?: number
}

export interface Host {
  atMs: number
  names: Record<string, string>
  figures: Record<string, number>
  process: Record<string, number>
  devices: Record<string, Record<string, Record<string, number>>>
}

/** The points of the last minutes, as columns. */
export interface Past {
  keys: string[]
  intervalMs: number
  t: number[]
  v: (number | null)[][]
}

export interface Tick {
  point?: { t: number; v: (number | null)[] }
  overview: Overview
  host: Host
  locks?: Locks
  hashtables?: HashTables
  recovery?: Recovery
  quota?: Quota
  targets?: Targets
  clients?: Clients
  jobs?: Jobs
  /** The findings of all pages. */
  health?: Health
}

export interface Times {
  count: number
  minNs: number
  maxNs: number
  p50Ns: number
  p99Ns: number
  /** Of lock namespaces: the inclusive end of each class in nanoseconds, and its count. */
  buckets?: [string, string][]
}

/** What the registry holds below ldlm.namespaces.NAME, under lctl's names; any of it may be missing. */
export interface Namespace extends Origin {
  namespace: string
  side: 'server' | 'client'
  lock_count?: number
  lock_waiting_count?: number
  lock_unused_count?: number
  lock_called_count?: number
  resource_count?: number
  granted?: number
  cancelled?: number
  converted?: number
  waited?: number
  blocking_asts?: number
  ldlm_bl_callback?: number
  lock_timeouts?: number
  evictions?: number
  contention_events?: number
  deadlocks?: number
  lock_lru_hits?: number
  lock_lru_misses?: number
  lru_size?: number
  lru_max_age?: number
  ast_time?: Times
  wait_time?: Times
  ldlm_enqueue?: Times
  pool?: {
    limit?: number
    granted?: number
    grant_rate?: number
    cancel_rate?: number
    grant_plan?: number
    server_lock_volume?: number
    client_lock_volume?: number
    lock_volume_factor?: number
    state?: number | string
  }
  per_sec?: Record<string, number>
  last_eviction_ms?: number
}

export interface Party {
  client: string
  mode: string
  bits?: string
  extent?: string
  called_back: boolean
  /** Since it was granted, or since it waits; missing where it is not known. */
  held_ms?: number
  /** Of an application's lock: the process that has it. */
  pid?: number
}

export interface LockResource extends Origin {
  namespace: string
  resource: string
  type: string
  fid?: string
  name?: boolean
  paths?: string[]
  object?: string
  stripe?: number
  granted: number
  waiting: number
  converting: number
  conflicts: number
  contended: boolean
  holders: Party[]
  waiters: Party[]
}

export interface Locks {
  atMs: number
  health: Health
  namespaces: Namespace[]
  resources: LockResource[]
  /** The wait-for graph: who waits longer than a second, and for whom. */
  waits?: LockWait[]
}

/** An edge of the wait-for graph. */
export interface LockWait extends Origin {
  namespace: string
  resource: string
  paths?: string[]
  waiter: string
  holder: string
  ms: number
}

/** A hash table or cache, its figures under the names of hash_stats and site_stats. */
export interface HashTable extends Origin {
  table: string
  name: string
  help?: string
  tone: Tone
  cur?: number
  min?: number
  max?: number
  theta?: number
  t_min?: number
  t_max?: number
  rehash?: number
  grows?: number
  shrinks?: number
  count?: number
  busy?: number
  maxdep?: number
  empty?: number
  distribution?: number[]
  chains?: string[]
  created?: number
  cache_hit?: number
  cache_miss?: number
  lru_purged?: number
  bytes?: number
  limit_bytes?: number
  limit_entries?: number
  rule?: string
}

export interface HashTables {
  atMs: number
  health: Health
  tables: HashTable[]
  /** Tables that are not listed: of so many nodes the largest are. */
  more?: number
}

/** Where a target is in getting its clients back. Transnos are text: they are above what a number holds here. */
export interface RecoveryTarget extends Origin {
  name: string
  kind: string
  status: string
  tone: Tone
  clients: {
    known: number
    connected: number
    replaying: number
    locking: number
    completed: number
    evicted: number
    missing: string[]
  }
  queued_requests: number
  held_requests: number
  replayed_requests: number
  refused_requests: number
  replayed_locks: number
  time_remaining_sec?: number
  duration_sec?: number
  ended_ms?: number
  last_transno: string
  last_committed: string
  uncommitted: number
  vbr: boolean
  restored?: string
  cos?: {
    mode: number
    forced_commits: number
    waits: number
    waited_sec: number
    forced_per_sec?: number
  }
}

/** A connection of this process to a target. */
export interface Import extends Origin {
  name: string
  target: string
  state: string
  tone: Tone
  active: boolean
  since: number
  address?: string
  error?: string
  reconnects: number
  evictions: number
  rpcs_in_flight: number
  replay_requests?: number
}

export interface Recovery {
  atMs: number
  health: Health
  targets: RecoveryTarget[]
  imports: Import[]
}

/** What an id uses of space (bytes) or inodes, against its limits; 0 is no limit. */
export interface QuotaUse {
  used: number
  soft: number
  hard: number
  share: number
  grace_ends_ms?: number
}

export interface QuotaShare {
  name: string
  bytes: number
  granted: number
  inodes: number
  missing: boolean
}

/** A user, group or project with a limit. */
export interface QuotaID {
  kind: 'usr' | 'grp' | 'prj'
  id: number
  name?: string
  above: boolean
  tone: Tone
  near: boolean
  space: QuotaUse
  inodes: QuotaUse
  qunit: number
  granted: number
  default: boolean
  missing: boolean
  targets: QuotaShare[]
}

export interface Quota {
  atMs: number
  health: Health
  taken_ms: number
  ids: QuotaID[]
  problem?: string
  refused_writes?: number
  refused_creates?: number
  acquiring?: number
  acquired?: number
  denied?: number
  recalls?: number
  /** Time that the targets have spent asking the master. */
  acquire_ns?: number
  grace?: GraceChange[]
}

/** A target with what its process says of it. Times are since the process started, in nanoseconds. */
export interface TargetCard extends Origin {
  down?: boolean
  dir?: string
  name: string
  failureDomain?: string
  kind: 'MDT' | 'OST'
  index: number
  state: string
  tone: Tone
  reason?: string
  host: string
  space?: Space
  inodes?: Inodes
  readPerSec?: number
  writePerSec?: number
  opsPerSec?: number
  /** Requests from their arrival until they are answered. */
  service?: Times
  exports?: number
  grantedBytes?: number
  dirtyBytes?: number
  store?: Store
  machine?: Machine
  scrub?: Scrub
}

/** Where a target's scrub stands, and the oldest damage that it knows of. Times are RFC 3339. */
export interface Scrub {
  state: 'idle' | 'running' | 'stopped' | 'failed'
  yielding?: boolean
  read_bytes: number
  total_bytes: number
  percent: number
  last?: { completed: string }
  next?: string
  damaged_files: number
  damaged_ranges: number
  damaged: Damaged[]
}

export interface Damaged {
  kind: string
  fid?: string
  path?: string
  object?: string
  detail: string
}

/** The metadata store below a target. */
export interface Store {
  commits: number
  transactions: number
  lastTransactions: number
  lastBytes: number
  commit?: Times
  flush?: Times
  fileBytes?: number
  freePages?: number
  pendingPages?: number
  freelistBytes?: number
  /** How long the oldest read that is still open has kept pages from use. */
  oldestReadMs?: number
}

/** The machine that a process runs on. */
export interface Machine {
  cpuPermille?: number
  iowaitPermille?: number
  memoryUsedBytes?: number
  memoryTotalBytes?: number
  loadMilli?: number
}

export interface Targets {
  atMs: number
  health: Health
  targets: TargetCard[]
}

/** A mount. */
export interface Client extends Origin {
  host: string
  /** Its mount points. */
  mount: string
  version?: string
  sinceMs?: number
  tone: Tone
  /** Its clock against that of the MGS; positive: ahead. */
  skewMs?: number
  imports: number
  /** Of these, those that do not work, 16 at most. */
  broken: Import[]
  rpcsInFlight: number
  locks: number
  inodes: number
  cacheBytes: number
  dirtyBytes: number
  unstableBytes: number
  readPerSec?: number
  writePerSec?: number
  opsPerSec?: number
  /** What its applications wait for most, over the last interval. */
  busiest?: Busiest
  missingObjects?: boolean
  /** Missing unless one of its mounts has -o writeback. */
  writeback?: Writeback
}

/** What a client has deferred. Batches and recalls count from its start. */
export interface Writeback {
  changes: number
  bytes: number
  inodes: number
  batches: number
  recalls: number
}

export interface Busiest {
  op: string
  perSec: number
  meanNs: number
}

export interface Clients {
  atMs: number
  health: Health
  clients: Client[]
  more?: number
}

/** What a job does on all targets. The one without a name is all others together. */
export interface Job {
  job: string
  other?: boolean
  targets: number
  /** When it was last heard of. */
  lastMs: number
  ops: number
  opsPerSec?: number
  readBytes: number
  writeBytes: number
  readPerSec?: number
  writePerSec?: number
  operations: JobOperation[]
}

export interface JobOperation {
  op: string
  samples: number
  unit: 'reqs' | 'usecs' | 'bytes'
  min?: number
  max?: number
  sum?: number
}

export interface Jobs {
  atMs: number
  health: Health
  /** How clients name jobs: `disable`, `procname_uid`, `nodelocal`, `session` or an environment variable. */
  jobidVar: string
  jobs: Job[]
}

export interface Param extends Origin {
  path: string
  kind: 'counter' | 'gauge' | 'func' | 'histogram' | 'text' | 'param' | 'rows'
  help?: string
  value: string
  writable: boolean
}

export interface Params {
  atMs: number
  pattern: string
  /** There are more than are listed. */
  more: boolean
  params: Param[]
  /** What is set for good, on all nodes. */
  permanent: { pattern: string; value: string }[]
}

/** Body of PUT /api/v1/params. Without `node` every process is told; `permanent` keeps it (an empty value removes it). */
export interface ParamChange {
  path: string
  value: string
  node?: string
  permanent?: boolean
}

export interface Changed {
  changed: { node?: string; path: string; value: string; error?: string }[]
}

export type EventKind = 'eviction' | 'recovery' | 'target' | 'node' | 'import' | 'change' | 'limit'

export interface FsEvent extends Origin {
  id: number
  atMs: number
  kind: EventKind
  tone: Tone
  subject: string
  title: string
  cause?: string
  /** Who changed something. */
  by?: string
  /** A client says so, not a server. */
  ofClient?: boolean
}

export interface Events {
  atMs: number
  events: FsEvent[]
  /** Pass it as `before` for older ones; missing at the end. */
  next?: number
}

export interface FileEntry {
  name: string
  /** The path to ask for, whatever bytes the name has. */
  path: string
  type: 'file' | 'folder' | 'symlink' | 'other'
  fid: string
  size?: number
  modifiedMs?: number
}

/** One object of a file. */
export interface Stripe {
  index: number
  target: string
  object: string
}

export interface Copy extends Stripe {
  mirror: number
  state: 'sync' | 'failed' | 'stale' | 'syncing'
}

export interface Component {
  start: number
  /** Missing: to the end. */
  end?: number
  /** The bytes are on the metadata target, and there are no stripes. */
  onMdt?: boolean
  stripeSize: number
  stripeCount: number
  pool?: string
  /** Empty until something is written there. */
  stripes: Stripe[]
  mirrors?: number
  /** All objects of a mirrored component; stripes has the primary ones. */
  copies?: Copy[]
}

export interface Files {
  atMs: number
  path: string
  fid: string
  type: FileEntry['type']
  size?: number
  uid: number
  gid: number
  mode: number
  modifiedMs?: number
  target?: string
  /** Of a file its layout, of a folder what new files in it get. */
  components: Component[]
  entries: FileEntry[]
  /** Pass it as `after` for the next page; missing at the end. */
  next?: string
}

/** A frame of a flame graph: `value` counts what is below, too. */
export interface Frame {
  name: string
  value: number
  children?: Frame[]
}

export interface Profile {
  node: string
  kind: 'cpu' | 'allocs'
  seconds: number
  /** Of `value`: nanoseconds of processor time, or bytes allocated meanwhile. */
  unit: 'ns' | 'bytes'
  root: Frame
}

/** Figures of the last days as columns; times are Unix milliseconds, ascending, and further apart the older they are. */
export interface History {
  atMs: number
  of: string
  keys: string[]
  t: number[]
  v: (number | null)[][]
}

/** What `lctl health --json` prints, too. */
export interface HealthReport {
  atMs: number
  fsname: string
  /** 0 healthy, 1 warning, 2 critical: the exit status of lctl. */
  exit: 0 | 1 | 2
  redundancy?: Redundancy
  health: Health
}

export interface Session {
  /** Reading needs a login here. */
  loginToRead: boolean
  loggedIn: boolean
  /** In the answer to the login alone. Send it as X-Strake-CSRF with each change. */
  csrf?: string
  endsMs?: number
  /** Where the token is, in words. */
  hint: string
  /** A login here counts for this node alone: it is not the MDS. */
  ownNodeOnly?: boolean
}

/** Body of PUT /api/v1/quota: 0 is no limit, what is left out stays. */
export interface QuotaChange {
  kind: 'usr' | 'grp' | 'prj'
  /** A number, a name, or "default". */
  id: number | string
  space?: { soft?: Amount; hard?: Amount }
  inodes?: { soft?: Amount; hard?: Amount }
}

/** Body of PUT /api/v1/quota/grace. */
export interface GraceChange {
  kind: 'usr' | 'grp' | 'prj'
  spaceSec?: number
  inodesSec?: number
}

export interface Margin {
  disks: number
  servers: number
}

export interface Tolerance extends Margin {
  metadata: Margin
  data: Margin
  summary: string
  advice?: string
}

export interface Progress {
  files_done: number
  files_left: number
  bytes_done: number
  bytes_left: number
  /** -1 while there is no estimate. */
  seconds_left: number
}

export interface Move extends Progress {
  /** The OST that is being drained; empty for a rebalance. */
  target: string
}

/** What lctl rebuild_status --json prints. */
export interface RebuildStatus extends Progress {
  counted: boolean
  default_copies: number
  failure_domains: number
  files_by_copies: number[]
  files_by_hosts: number[]
  degraded_files: number
  lost_files: number
  unplaced_files: number
  no_space_files: number
  unrepairable_files: number
  unrepairable?: string[]
  stuck_files?: number
  orphan_objects?: number
  orphan_bytes?: number
  half_drained?: string[]
  full_osts?: string[]
  repaired_blocks?: Record<string, number>
  unsettled_files: number
  away: { target: string; rebuild_in_seconds: number }[]
  moves: Move[]
}

export interface Redundancy {
  status: RebuildStatus
  tolerance: Tolerance
  /** OSTs that are down and that no file needs. */
  unneeded?: string[]
}

/** A number in the field's unit, or text as typed, which the server parses. Empty text changes nothing. */
export type Amount = number | string

/** The reply to a change, and to its preview. */
export interface Preview {
  changes: { what: string; old: string; new: string }[]
  note?: string
  command?: string
  result?: string
  /** A command for another host. It may hold a token. */
  paste?: string
}

export interface FirstStep {
  key: 'oss' | 'client' | 'backup'
  title: string
  done: boolean
}

export type OSTAction = 'drain' | 'stop' | 'undrain' | 'deactivate' | 'activate' | 'remove'

export interface SiteTarget {
  name: string
  kind: string
  dir?: string
  state: string
  tone: Tone
  detail?: string
  space?: Space
  actions: OSTAction[]
}

export interface Process {
  node: string
  host: string
  address?: string
  roles: string[]
  mount?: string
  sinceMs?: number
  down: boolean
  targets: SiteTarget[]
}

/** As in strake node list --json. */
export interface JoinedNode {
  name: string
  id: string
  roles: string
  root: boolean
  server_host: boolean
  state: 'valid' | 'expired' | 'revoked'
  address?: string
  joined?: string
  targets?: string[]
}

export interface Backups {
  newestMs?: number
  elsewhereMs?: number
  file?: string
  dir?: string
  everySec?: number
  keep?: number
  problem?: string
}

/** GET /api/v1/cluster. */
export interface Site {
  atMs: number
  processes: Process[]
  nodes: JoinedNode[]
  pools: Record<string, string[]>
  nodemaps: Record<string, Record<string, string>>
  nodemapsActive: boolean
  settings: Record<'copies' | 'rebuildDelaySec' | 'rebuildRateMiB' | 'rebuildThreads', number>
  backups: Backups
  backup: Record<string, string>
  rebalance: Record<string, string>
}

export interface TrashEntry {
  id: string
  path: string
  kind: string
  removedMs: number
  owner: string
  size: number
}

export interface Trash {
  enabled: boolean
  maxAgeSec: number
  count: number
  bytes: number
  entries: TrashEntry[]
  next?: string
}
