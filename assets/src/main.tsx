import { render } from 'preact'
import 'uplot/dist/uPlot.min.css'
import './styles/tokens.css'
import './styles/base.css'
import './styles/parts.css'
import './styles/table.css'
import './styles/hashtables.css'
import './styles/forms.css'
import './styles/pictures.css'
import './styles/cluster.css'
import { App } from './app'
import { readSession } from './lib/api'
import { startClock } from './lib/clock'
import { watch } from './lib/feed'
import { startRoute } from './lib/route'
import { startTheme } from './lib/theme'

startTheme()
startRoute()
startClock()
watch()
// The font comes first, so that nothing moves when it arrives.
await Promise.allSettled([readSession(), document.fonts.load('1em "Inter Variable"')])
render(<App />, document.getElementById('app')!)
