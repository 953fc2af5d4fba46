import type { ComponentType } from 'preact'
import type { Topic } from '../lib/feed'
import { ClientsPage } from './clients'
import { ClusterPage } from './cluster'
import { EventsPage } from './events'
import { FilesPage } from './files'
import { HashTablesPage } from './hashtables'
import { JobsPage } from './jobs'
import { LocksPage } from './locks'
import { OverviewPage } from './overview'
import { ParamsPage } from './params'
import { ProfilePage } from './profile'
import { QuotaPage } from './quota'
import { RecoveryPage } from './recovery'
import { SnapshotsPage } from './snapshots'
import { TargetsPage } from './targets'
import { TrashPage } from './trash'

export interface Page {
  /** What follows "#/" in the address. */
  route: string
  title: string
  /** What the page needs from the live feed beside what every page gets. */
  topic?: Topic
  needsLogin?: boolean
  component: ComponentType
}

/** The pages in the order of the navigation. */
export const pages: Page[] = [
  { route: '', title: 'Overview', topic: 'health', component: OverviewPage },
  { route: 'cluster', title: 'Cluster', topic: 'health', needsLogin: true, component: ClusterPage },
  { route: 'targets', title: 'Targets', topic: 'targets', component: TargetsPage },
  { route: 'clients', title: 'Clients', topic: 'clients', component: ClientsPage },
  { route: 'quota', title: 'Quota', component: QuotaPage },
  { route: 'locks', title: 'Locks', topic: 'locks', component: LocksPage },
  { route: 'jobs', title: 'Jobs', topic: 'jobs', component: JobsPage },
  { route: 'recovery', title: 'Recovery', topic: 'recovery', component: RecoveryPage },
  { route: 'files', title: 'Files', needsLogin: true, component: FilesPage },
  { route: 'trash', title: 'Trash', needsLogin: true, component: TrashPage },
  { route: 'snapshots', title: 'Snapshots', needsLogin: true, component: SnapshotsPage },
  { route: 'events', title: 'Events', component: EventsPage },
  { route: 'params', title: 'Parameters', component: ParamsPage },
  { route: 'hashtables', title: 'Hash tables', topic: 'hashtables', component: HashTablesPage },
  { route: 'profile', title: 'Profile', needsLogin: true, component: ProfilePage },
]
