//! `--until-stdin-closes`: ends a broker together with the program that started it.

use clap::Args;

/// `--until-stdin-closes`
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct LifetimeArgs {
    /// Stop when standard input is closed. A test passes a pipe: then the broker stops even if the test is killed
    #[arg(long)]
    until_stdin_closes: bool,
}

impl LifetimeArgs {
    /// Waits until the broker must stop. Without the flag it waits for ever.
    pub async fn ended(self) {
        if !self.until_stdin_closes {
            return std::future::pending().await;
        }
        let (closed, is_closed) = tokio::sync::oneshot::channel();
        // Not a task of the runtime, whose end would wait for the read.
        std::thread::spawn(move || {
            // An input that cannot be read counts as closed.
            let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
            let _ = closed.send(());
        });
        let _ = is_closed.await;
    }
}
