import type { Histogram, Locks, Origin } from './types'

/** What the registry holds below ldlm.namespaces.NAME, under lctl's names; any of it may be missing. */
export interface Namespace extends Origin {
  namespace: string
  side: 'server' | 'client'
  lock_count?: number
  lock_waiting_count?: number
  lock_unused_count?: number
  lock_called_count?: number
  resource_count?: number
  lease_count?: number
  leased_files?: number
  exclusive_leases?: number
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
  ast_time?: Histogram
  wait_time?: Histogram
  ldlm_enqueue?: Histogram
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

/** The API describes a namespace as any object, since its keys are those of the process's parameters. */
export const namespacesOf = (locks?: Locks): Namespace[] => (locks?.namespaces ?? []) as unknown as Namespace[]
