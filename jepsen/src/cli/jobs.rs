//! Several runs at the same time, each with its own cluster.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::on_this_thread;

/// Calls `each` for all items, with `jobs` calls at a time, and returns the results in the order of the items. Each job has a thread:
/// the checkers of one run must not stall the clients of another, which would count as a violation there.
pub fn map<I: Sync, T: Send>(
    jobs: u8,
    items: &[I],
    each: impl AsyncFn(&I) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    let next = AtomicUsize::new(0);
    let job = || {
        let _end = EndOfItems { next: &next, count: items.len() };
        on_this_thread(async {
            let mut results = Vec::new();
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                let Some(item) = items.get(number) else { return Ok(results) };
                results.push((number, each(item).await?));
            }
        })
    };
    let ended: anyhow::Result<Vec<_>> = std::thread::scope(|scope| {
        let jobs: Vec<_> = (0..jobs).map(|_| scope.spawn(job)).collect();
        jobs.into_iter()
            .map(|job| job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });
    let mut results: Vec<_> = ended?.into_iter().flatten().collect();
    results.sort_by_key(|(number, _)| *number);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

/// Marks all items as taken when a job ends. So an error or a panic in one job stops the other jobs after their current item.
struct EndOfItems<'a> {
    next: &'a AtomicUsize,
    count: usize,
}

impl Drop for EndOfItems<'_> {
    fn drop(&mut self) {
        self.next.fetch_max(self.count, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::Barrier;
    use tokio::time::timeout;

    use super::*;

    #[test]
    fn jobs_run_at_the_same_time_and_their_results_keep_the_order() {
        let both = Barrier::new(2);
        let double = async |item: &u32| {
            timeout(Duration::from_secs(60), both.wait()).await?;
            Ok(item * 2)
        };
        assert_eq!(map(2, &[1, 2, 3, 4], double).unwrap(), [2, 4, 6, 8]);
    }

    #[test]
    fn an_error_of_one_job_fails_the_whole() {
        let refuse_two = async |item: &u32| {
            anyhow::ensure!(*item != 2, "cannot save");
            Ok(())
        };
        assert_eq!(map(2, &[1, 2, 3], refuse_two).unwrap_err().to_string(), "cannot save");
    }
}
